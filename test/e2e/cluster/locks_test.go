//go:build e2e

package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/harness/locks"
)

// A lock never has two holders at once, while nodes are killed and paused, leadership is
// transferred, and holders stop without releasing their locks. Each session is used through both
// APIs.
func TestLocksUnderFaults(t *testing.T) {
	harness.Parallel(t)
	locksScenario(t)
}

func BenchmarkLocksUnderFaults(b *testing.B) { locksScenario(b) }

func locksScenario(t testing.TB) {
	c := three(t, "KONSUL_SESSION_TTL_MIN", "1s")
	load := locks.Default()
	load.BothAPIs = true
	judge := locks.Run(t, c, load)
	for end := time.Now().Add(testkit.Size(12*time.Second, 10*time.Minute)); time.Now().Before(end); {
		harness.Hold(t.Context(), time.Duration(500+rand.IntN(2000))*time.Millisecond)
		anyFault(t, c)
	}
	c.WaitReady(testkit.Timeout)
	judge.Check(t)
	locks.Settled(t, c, load)
	c.SameDigest()
}
