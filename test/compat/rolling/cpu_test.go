//go:build e2e

package rolling

import (
	"context"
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

// BenchmarkCPUOfPlainRequests compares the CPU time of three nodes for single HTTP requests with
// that of the released commit. The speed of a machine drifts by more than the difference, so both
// clusters get their load at the same time. Equal clusters differ too, so each round has new ones,
// which start in the other order.
func BenchmarkCPUOfPlainRequests(b *testing.B) {
	const rounds, bound = 5, 0.95
	programs := []string{buildReleased(b), harness.Binary(b, harness.Plain)}
	methods := []string{http.MethodPut, http.MethodGet}
	ratios := map[string][]float64{}
	for round := range rounds {
		var clusters [2]*harness.Cluster
		for _, i := range []int{round % 2, 1 - round%2} {
			clusters[i] = harness.New(b, harness.Options{Nodes: 3})
			startWith(clusters[i], programs[i])
		}
		for _, method := range methods {
			var took [2]time.Duration
			var both errgroup.Group
			for i, c := range clusters {
				both.Go(func() (err error) {
					took[i], err = cpuOf(b.Context(), c, method)
					return err
				})
			}
			require.NoError(b, both.Wait())
			ratios[method] = append(ratios[method], float64(took[1])/float64(took[0]))
		}
		for _, n := range slices.Concat(clusters[0].Nodes, clusters[1].Nodes) {
			n.Kill9()
		}
	}
	for _, method := range methods {
		slices.Sort(ratios[method])
		median := ratios[method][rounds/2]
		b.ReportMetric(median, method+"-new/old")
		b.Logf("ratios of %s: %.3f", method, ratios[method])
		testkit.AtMost(b, "CPU time of a "+method+", relative to "+released, median, bound)
	}
}

// cpuOf returns the CPU time that the nodes take for a fixed number of puts or gets of 256 bytes.
func cpuOf(ctx context.Context, c *harness.Cluster, method string) (took time.Duration, err error) {
	const callers, keys = 64, 300
	value, requests := []byte(harness.Text(256)), keys
	if method == http.MethodGet {
		value, requests = nil, 3*keys
	}
	for _, n := range c.Nodes {
		took -= n.CPU()
	}
	var group errgroup.Group
	for caller := range callers {
		group.Go(func() error {
			for i := range requests {
				target := fmt.Sprintf("/kv/%d/%d", caller, i%keys)
				response, err := c.Nodes[caller%len(c.Nodes)].Do(ctx, method, target, value)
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
	err = group.Wait()
	for _, n := range c.Nodes {
		took += n.CPU()
	}
	return took, err
}
