package api_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// A stored page must not run in the origin of the console, and other origins must not read it.
func TestNoResponseRunsAsAPage(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{Surfaces: []apitest.Surface{
		apitest.V1,
		func(svc *service.Service) api.Surface { return ui.New(svc).Surface() },
	}}, apitest.NewLocal(t), nil)
	s.Put("/kv/x", "<script>alert(1)</script>").Want(200)
	for target, policy := range map[string]string{
		"/kv/x?raw": "sandbox", "/v1/kv/x?raw": "sandbox", "/v1/nowhere": "sandbox", "/snapshot": "sandbox",
		"/": "default-src 'none'", "/ui/": "default-src 'none'", "/ui/nowhere": "default-src 'none'",
		"/kv/x": "", "/kv/none": "", "/export": "", "/nowhere": "", "/metrics": "",
	} {
		h := s.Get(target, "Accept", "text/html", "Origin", "https://elsewhere.example").Header
		require.Equal(t, "nosniff", h.Get("X-Content-Type-Options"), target)
		require.Contains(t, h.Get("Content-Security-Policy"), policy, target)
		require.Empty(t, h.Get("Access-Control-Allow-Origin"), target)
		if policy == "" {
			require.Regexp(t, "^(application/json|text/plain)", h.Get("Content-Type"), target)
		}
	}
}

// With the policy of docs/guides/tokens.md for the change to tokens, only the routes for tokens
// need one.
func TestTheAnonymousPolicyOfTheGuide(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/guides/tokens.md")
	require.NoError(t, err)
	rules := regexp.MustCompile(`echo '([^']*)' \| konsul acl policy set anonymous`).FindSubmatch(guide)
	require.NotNil(t, rules)
	l := apitest.NewLocal(t)
	l.SetPolicy(t, "anonymous", regexp.MustCompile(`\w+`).ReplaceAllString(string(rules[1]), `"$0"`))
	state, _ := l.ACL()
	anonymous, err := state.Authenticate("", 0)
	require.NoError(t, err)
	want, _ := acl.BuiltIn(acl.Management)
	want.ACL = nil
	require.True(t, anonymous.Equal(acl.Combine(want)))
}

func TestOnlyItsMachineManagesANodeWithoutACluster(t *testing.T) {
	t.Parallel()
	dir, err := backup.New(t.TempDir())
	require.NoError(t, err)
	cfg := apitest.Config{Service: service.Config{ACL: true, Backups: backups.Config{Dir: dir}}}
	l := apitest.NewLocal(t)
	s := apitest.Start(t, cfg, unformed{l}, nil)
	s.Get("/backups").Want(200)
	s.Get("/backups", "Via", "1.1 proxy").Want(401, "unauthenticated")
	s.Post("/cluster/join", `{}`, "Via", "1.1 proxy").Want(401, "unauthenticated")
	s.Post("/backup", "").Want(401, "unauthenticated")
	apitest.Start(t, cfg, l, nil).Get("/backups").Want(401, "unauthenticated")
}
