// Package frontendtest checks the rules that every frontend of the HTTP API must keep, for example
// that no write is applied after its token is deleted. Each rule is a function that takes the
// requests to try. test/api calls it for the native API and the console, and consul/v1 for its own
// routes. The package also has the nodes and tokens that these tests share.
//
// A function that takes frontends serves them beside the native API.
//
// This package is not meant for other modules: its API may change in any release.
package frontendtest

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// Request is a method, a target and an optional body.
type Request [3]string

// Console is the frontend of the console.
func Console(svc *service.Service) api.Frontend { return ui.New(svc).Frontend() }

// EmptyNodeServesNoReads checks that a node without a cluster answers a GET of each target with the
// status, and takes no backup. It runs in a bubble.
func EmptyNodeServesNoReads(t *testing.T, status int, targets []string, frontends ...apitest.Frontend) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		n := clustertest.New(t, clustertest.Options{}).Nodes[0]
		n.Start()
		dir, err := backup.New(t.TempDir())
		require.NoError(t, err)
		for _, tokens := range []bool{false, true} {
			s := apitest.Serve(t, apitest.New(apitest.Config{
				Service:   service.Config{ACL: tokens, Backups: backups.Config{Dir: dir}},
				Frontends: frontends,
			}, service.NodeOf(n.Store), n.Manager))
			for _, target := range targets {
				require.Equal(t, status, s.Get(target).Status, "%s, tokens: %v", target, tokens)
				require.Equal(t, status, s.Get(target, "X-Konsul-Token", "secret").Status, "%s, tokens: %v",
					target, tokens)
			}
			s.Do(http.MethodPost, "/backup", `{"stale":true}`).Want(503, "not_ready")
		}
	})
}

// NoResponseRunsAsAPage checks that a stored page, the key "x", does not run in the origin of the
// console, and that other origins cannot read it. policies maps each target to a part of its
// Content-Security-Policy, or to "" if its response is JSON or plain text.
func NoResponseRunsAsAPage(t *testing.T, policies map[string]string, frontends ...apitest.Frontend) {
	t.Helper()
	s := apitest.Start(t, apitest.Config{Frontends: frontends}, apitest.NewLocal(t), nil)
	s.Put("/kv/x", "<script>alert(1)</script>").Want(200)
	for target, policy := range policies {
		h := s.Get(target, "Accept", "text/html", "Origin", "https://elsewhere.example").Header
		require.Equal(t, "nosniff", h.Get("X-Content-Type-Options"), target)
		require.Contains(t, h.Get("Content-Security-Policy"), policy, target)
		require.Empty(t, h.Get("Access-Control-Allow-Origin"), target)
		if policy == "" {
			require.Regexp(t, "^(application/json|text/plain)", h.Get("Content-Type"), target)
		}
	}
}
