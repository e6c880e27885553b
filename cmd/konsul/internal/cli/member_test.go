package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// twoMembers starts the members n0 and n1. tokens counts the requests to n1 that have a token.
func twoMembers(t *testing.T) (members [2]*httptest.Server, tokens *atomic.Int64) {
	t.Helper()
	tokens = new(atomic.Int64)
	for i := range members {
		members[i] = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if i == 1 && r.Header.Get("Authorization") != "" {
				tokens.Add(1)
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"node_id":"n%d","cluster_id":"c","level":"info","api_address":%q,`+
				`"peers":[{"id":"n0","api_address":%q},{"id":"n1","api_address":%q}]}`,
				i, members[i].Listener.Addr(), members[0].Listener.Addr(), members[1].Listener.Addr())
		}))
	}
	for _, s := range members {
		s.Start()
		t.Cleanup(s.Close)
	}
	return members, tokens
}

func TestATokenGoesOnlyToTheGivenAddresses(t *testing.T) {
	for _, args := range [][]string{{"debug"}, {"cluster", "log-level"}, {"cluster", "compact"}} {
		members, tokens := twoMembers(t)
		call := func(addresses string) string {
			all := append(slices.Clone(args), "--http-addr", addresses)
			if args[0] == "debug" {
				all = append(all, filepath.Join(t.TempDir(), "a.tar.gz"))
			}
			return run(t, "", all...).stderr
		}
		t.Setenv("KONSUL_TOKEN", "")
		assert.NotContains(t, call(members[0].URL), "n1: ", "without a token, one address is enough")

		t.Setenv("KONSUL_TOKEN", "secret")
		stderr := call(members[0].URL)
		assert.Contains(t, stderr, "n1: it responds at no address in --http-addr", args)
		assert.NotContains(t, stderr, "n0: ")
		require.Zero(t, tokens.Load(), args)

		assert.NotContains(t, call(members[0].URL+","+members[1].URL), "n1: ")
		require.NotZero(t, tokens.Load())
	}
}

func TestALoadBalancerIsNotTakenForAMember(t *testing.T) {
	members, _ := twoMembers(t)
	var requests atomic.Int64
	balancer := handler(t, func(w http.ResponseWriter, r *http.Request) {
		members[requests.Add(1)%2].Config.Handler.ServeHTTP(w, r)
	})
	t.Setenv("KONSUL_TOKEN", "secret")
	o := run(t, "", "cluster", "log-level", "--node=n1", balancer)
	o.check(t, 1, "")
	require.Contains(t, o.stderr, "n1: it responds at no address in --http-addr")
}
