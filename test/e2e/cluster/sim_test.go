//go:build e2e

package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/sim"
)

// The workload, the faults and the checker of the simulation, on real processes: kills, SIGSTOP,
// clean stops, changes of members, snapshots and restores overlap.
func TestSimulationOnProcesses(t *testing.T) {
	harness.Parallel(t)
	for range testkit.Size(1, 4) {
		t.Run("", func(t *testing.T) {
			t.Log(sim.Run(t, sim.Processes(t), sim.Options{
				Seed:     rand.Uint64N(1e12),
				Duration: testkit.Size(15*time.Second, 40*time.Second),
				Nodes:    testkit.Size(3, 0),
				Timeline: func(line string) { t.Log(line) },
			}))
		})
	}
}
