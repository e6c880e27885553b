//go:build fault

package fault

import (
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A follower was down while large values were written, and the missing entries take longer to
// send than the timeout of one message. It catches up. In the meantime leadership is not
// transferred to it, and writes continue after each attempt.
func TestAFollowerBehindASlowLinkCatchesUp(t *testing.T) {
	testkit.Long(t)
	w := newNetwork(t, 3)
	c := harness.Start(t, w.options())
	l, f, _ := roles(c)
	leader, follower := c.Nodes[l], c.Nodes[f]
	id := follower.ID()
	follower.Stop()
	put := func() {
		t.Helper()
		if _, err := leader.Put(harness.Context(t, 5*time.Second), "large", []byte(harness.Text(400_000)), ""); err != nil {
			t.Fatal(err)
		}
	}
	for range 30 { // 12 MB take 16 s at 6 Mbit/s
		put()
	}
	must(t, sh("tc qdisc add dev %s root tbf rate 6mbit burst 64kb latency 100ms", w.name(f)))
	follower.Start()
	for range 3 {
		a, err := leader.Post(harness.Context(t, 10*time.Second), "/cluster/transfer", map[string]string{"to": id})
		if err != nil {
			t.Fatal(err)
		}
		if err := a.Want(503); err != nil {
			t.Error(err)
		}
		put()
	}
	must(t, follower.TryReady(2*time.Minute))
	c.SameDigest()
}
