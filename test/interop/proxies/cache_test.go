package proxies

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// get sends a read without the header Authorization, with which Varnish would bypass its cache.
func (p *proxy) get(t *testing.T, target string, header ...string) *harness.Response {
	t.Helper()
	response, err := harness.NewClient(p.address).WithoutReuse().
		Do(testkit.Context(t), http.MethodGet, target, nil, header...)
	require.NoError(t, err)
	return response
}

func TestVarnishGivesNoSecretToCallersWithoutAToken(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	_, err := c.direct.Put(testkit.Context(t), "shop/password", []byte("hunter2"))
	require.NoError(t, err)
	agent := c.StartHostAgent("web-1", "--token-file", writeFile(t, c.secret))
	reads := map[string]string{
		"/kv/shop/password":          "X-Konsul-Token",
		"/kv/shop/password?raw=true": "X-Konsul-Token",
		"/export":                    "X-Konsul-Token",
		"/v1/kv/shop/password?raw":   "X-Consul-Token",
		"/v1/snapshot":               "X-Consul-Token",
		"/v1/agent/self":             "X-Consul-Token", // a host agent responds by itself
	}
	for _, backend := range []*harness.Node{c.Nodes[0], agent} {
		p := varnishDefaults().start(t, backend.HTTP)
		for target, header := range reads {
			require.NoError(t, p.get(t, target, header, c.secret).Want(http.StatusOK), backend.Name)
			anonymous := p.get(t, target)
			assert.Contains(t, []int{http.StatusUnauthorized, http.StatusForbidden}, anonymous.Status,
				"%s of %s", target, backend.Name)
		}
	}
}

func TestVarnishServesCurrentValues(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{})
	for _, backend := range []*harness.Node{c.Leader(), c.StartHostAgent("web-1")} {
		p := varnishDefaults().start(t, backend.HTTP)
		for i, api := range []string{"/kv/", "/v1/kv/"} {
			path := fmt.Sprint(api, backend.Name, i)
			require.Equal(t, http.StatusNotFound, p.get(t, path+"?raw=true").Status)
			for _, value := range []string{"first", "second"} {
				response, err := p.send(testkit.Context(t), "", http.MethodPut, path, []byte(value))
				require.NoError(t, err)
				require.NoError(t, response.Want(http.StatusOK))
				assert.Equal(t, value, string(p.get(t, path+"?raw=true").Body), path)
			}
		}
	}
}

// Without a token, these requests go through the cache.
func TestWatchesAndBlockingReadsPassVarnish(t *testing.T) {
	harness.Parallel(t)
	n := harness.Start(t, harness.Options{}).Leader()
	p := varnishDefaults().start(t, n.HTTP)
	through := newClient(t, client.Config{Addresses: []string{p.url}})
	commit := func(number int64) uint64 {
		result, err := through.Txn().Then(transaction(number)...).Commit(testkit.Context(t))
		require.NoError(t, err)
		return result.Index
	}
	index := commit(0)
	// The second watch has the URL of the first, and must not wait for its end.
	var watches []*replica
	for number := range int64(2) {
		watches = append(watches, goCopy(t, through))
		var reads []output
		for _, api := range []string{"/kv/", "/v1/kv/"} {
			url := fmt.Sprint(p.url, api, prefix, "a?raw=true&wait=50s&index=", index)
			reads = append(reads, start(t, nil, "curl", "-sS", "--noproxy", "*", "-w", " %{http_code}\n", url))
		}
		for _, w := range watches {
			testkit.Eventually(t, "the first state", func() error { return w.reaches(number) })
		}
		testkit.Until(t, "the reads to block", func() bool {
			return n.MustMetric("konsul_http_waiting") == float64(len(watches)+len(reads))
		})
		index = commit(number + 1)
		for _, w := range watches {
			testkit.Eventually(t, "the change", func() error { return w.reaches(number + 1) })
		}
		for _, read := range reads {
			read.await(t, fmt.Sprint(number+1, " 200"))
		}
	}
}
