//go:build e2e

package rolling

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// BenchmarkCPUOfAPlainPut compares the CPU time of three nodes for single HTTP puts with that of
// the released commit. The speed of a machine drifts by more than the bound, so the two clusters
// take short turns, and the median ratio of neighbouring turns counts. Equal clusters differ too,
// so each round has new ones, which start in the other order.
func BenchmarkCPUOfAPlainPut(b *testing.B) {
	const rounds, turns, callers = 16, 6, 64
	programs := []string{buildReleased(b), harness.Binary(b, harness.Plain)}
	var ratios []float64
	alternate := func(n int) []int { return []int{n % 2, 1 - n%2} }
	for round := range rounds {
		var clusters [2]*harness.Cluster
		for _, i := range alternate(round) {
			clusters[i] = harness.New(b, harness.Options{Nodes: 3})
			startWith(clusters[i], programs[i])
			cpuOfPuts(b, clusters[i], callers) // opens the connections
		}
		for turn := range turns {
			var took [2]time.Duration
			for _, i := range alternate(turn) {
				took[i] = cpuOfPuts(b, clusters[i], callers)
			}
			ratios = append(ratios, float64(took[1])/float64(took[0]))
		}
		for _, n := range slices.Concat(clusters[0].Nodes, clusters[1].Nodes) {
			n.Kill9()
		}
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	b.ReportMetric(median, "new/old")
	b.Logf("quartiles of the ratio: %.3f, %.3f", ratios[len(ratios)/4], ratios[3*len(ratios)/4])
	testkit.AtMost(b, "CPU time of a put, relative to "+released, median, 1.03)
}

// cpuOfPuts returns the CPU time that the nodes take for 60 puts of 256 bytes from each caller.
func cpuOfPuts(b *testing.B, c *harness.Cluster, callers int) (took time.Duration) {
	b.Helper()
	for _, n := range c.Nodes {
		took -= n.CPU()
	}
	var group errgroup.Group
	value := []byte(harness.Text(256))
	for caller := range callers {
		group.Go(func() error {
			for i := range 60 {
				target := fmt.Sprintf("/kv/%d/%d", caller, i)
				response, err := c.Nodes[caller%len(c.Nodes)].Do(b.Context(), http.MethodPut, target, value)
				if err != nil {
					return err
				}
				if err := response.Want(http.StatusOK); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(b, group.Wait())
	for _, n := range c.Nodes {
		took += n.CPU()
	}
	return took
}
