//go:build e2e

package cluster

import (
	"fmt"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A request repeated with the same Idempotency-Key through another node gets the first answer
// and changes nothing: a successful compare-and-set does not fail the second time.
func TestTheSameIdempotencyKeyAppliesOnce(t *testing.T) {
	harness.Parallel(t)
	c := stable(t)
	for i := range testkit.Size(10, 50) {
		key, id := fmt.Sprint("idem/", i), fmt.Sprintf("order-%d", i)
		first, err := c.Nodes[i%3].Put(testkit.Context(t), key, []byte("first"), "cas=0", "Idempotency-Key", id)
		if err != nil {
			t.Fatal(err)
		}
		mustPut(t, c.Nodes[(i+1)%3], key, "in between")
		for _, n := range c.Nodes {
			again, err := n.Put(testkit.Context(t), key, []byte("first"), "cas=0", "Idempotency-Key", id)
			if err != nil || again != first {
				t.Fatalf("%s: the first answer was %+v, again %+v (%v)", n.Name, first, again, err)
			}
		}
		if err := wantValue(c.Nodes[i%3], key, "in between", 0); err != nil {
			t.Fatal(err)
		}
	}
	c.SameDigest()
}
