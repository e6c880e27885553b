//go:build e2e

package fault

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/sim"
)

// The workload and the checker of the simulation, on real processes whose packets are dropped, also
// in one direction only. Clients reach every node, even an isolated leader.
func TestSimulationUnderPartitions(t *testing.T) {
	harness.Parallel(t)
	for _, nodes := range testkit.Size([]int{3}, []int{3, 5, 3, 5}) {
		t.Run("", func(t *testing.T) {
			t.Log(sim.Run(t, sim.ProcessesInNamespaces(t, nodes), sim.Options{
				Seed: rand.Uint64N(1e12), Duration: testkit.Size(15*time.Second, 40*time.Second), Nodes: nodes,
				Faults: []string{"isolate", "one-way", "transfer"}, Timeline: func(line string) { t.Log(line) },
			}))
		})
	}
}
