//go:build cluster

package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/locks"
)

// A lock never has two holders at once, while nodes are killed and paused, leadership is
// transferred, and holders stop without releasing their locks. Each session is used through both APIs.
func TestLocksUnderFaults(t *testing.T) {
	c := three(t, "KONSUL_SESSION_TTL_MIN", "1s")
	load := locks.Default()
	load.BothAPIs = true
	stop := locks.Run(t, c, load)
	begin := time.Now()
	for end := begin.Add(pick(12*time.Second, 10*time.Minute)); time.Now().Before(end); {
		harness.Hold(t.Context(), time.Duration(500+rand.IntN(2000))*time.Millisecond)
		anyFault(t, c)
	}
	c.WaitReady(30 * time.Second)
	took := time.Since(begin)
	stop().Check(t, int(took/(3*time.Second)))
	locks.Settled(t, c, load)
	c.SameDigest()
}
