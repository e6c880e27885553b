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
// take short turns, and the median ratio of neighbouring turns counts. Each round has new clusters.
func BenchmarkCPUOfAPlainPut(b *testing.B) {
	const rounds, turns, callers = 5, 20, 64
	programs := []string{buildReleased(b), harness.Binary(b, harness.Plain)}
	var ratios []float64
	for range rounds {
		var clusters [2]*harness.Cluster
		for i, program := range programs {
			clusters[i] = harness.New(b, options())
			startWith(clusters[i], program)
		}
		for turn := range turns {
			var took [2]time.Duration
			for _, i := range []int{turn % 2, 1 - turn%2} {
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
