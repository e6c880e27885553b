//go:build e2e

package fault

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/harness/locks"
)

// A lock never has two holders at once during partitions. All nodes get requests all the time,
// including an isolated former leader.
func TestLocksUnderPartitions(t *testing.T) {
	testkit.Perf(t)
	harness.Parallel(t)
	w := harness.NewNetwork(t, 3)
	c := harness.Start(t, w.Options())
	load := locks.Default()
	judge := locks.Run(t, c, load)
	names := slices.Sorted(maps.Keys(cuts))
	for end := time.Now().Add(harness.Size(8*time.Second, 25*time.Second, 10*time.Minute)); time.Now().Before(end); {
		harness.Hold(t.Context(), time.Duration(300+rand.IntN(1500))*time.Millisecond)
		l, f, g := roles(c)
		cuts[names[rand.IntN(len(names))]](w, l, f, g)
		harness.Hold(t.Context(), time.Duration(500+rand.IntN(4000))*time.Millisecond)
		w.Heal()
		recovers(t, c)
	}
	judge.Check(t)
	locks.Settled(t, c, load)
	c.SameDigest()
}
