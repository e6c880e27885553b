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
// including an isolated former leader. TestSimulationUnderPartitions also checks locks; this
// benchmark adds that they stay available.
func BenchmarkLocksUnderPartitions(b *testing.B) {
	w := harness.NewNetwork(b, 3)
	c := harness.Start(b, w.Options())
	load := locks.Default()
	judge := locks.Run(b, c, load)
	names := slices.Sorted(maps.Keys(cuts))
	for end := time.Now().Add(testkit.Size(25*time.Second, 10*time.Minute)); time.Now().Before(end); {
		harness.Hold(b.Context(), time.Duration(300+rand.IntN(1500))*time.Millisecond)
		l, f, g := roles(c)
		cuts[names[rand.IntN(len(names))]](w, l, f, g)
		harness.Hold(b.Context(), time.Duration(500+rand.IntN(4000))*time.Millisecond)
		w.Heal()
		recovers(b, c)
	}
	judge.Check(b)
	locks.Settled(b, c, load)
	c.SameDigest()
}
