package api_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestNoResponseRunsAsAPage(t *testing.T) {
	t.Parallel()
	frontendtest.NoResponseRunsAsAPage(t, map[string]string{
		"/kv/x?raw": "sandbox", "/snapshot": "sandbox",
		"/": "default-src 'none'", "/ui/": "default-src 'none'", "/ui/nowhere": "default-src 'none'",
		"/kv/x": "", "/kv/none": "", "/export": "", "/nowhere": "", "/metrics": "",
	}, frontendtest.Console)
}

func TestNoResponseMayBeCached(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, frontendtest.Everything, 0)
	cfg := apitest.Config{Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{frontendtest.Console}}
	s := apitest.Start(t, cfg, l, apitest.SomeCluster())
	s.Put("/kv/app/x", "secret", "X-Konsul-Token", secret).Want(200)
	console := frontendtest.Console(service.New(service.Config{}, l, &apitest.Cluster{}))
	frontendtest.NoResponseMayBeCached(t, s, secret, api.Frontend{Routes: nativeRoutes(l)}, console)
}

// With the policy of docs/tokens.md for the change to tokens, only the routes for tokens
// need one.
func TestTheAnonymousPolicyOfTheGuide(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/tokens.md")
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

// loadingTokens is a node at the end of a restore: its current tokens are not available yet.
type loadingTokens struct {
	*apitest.Local
	loaded <-chan struct{}
}

func (n loadingTokens) ACL() (*acl.State, <-chan struct{}) {
	<-n.loaded
	return n.Local.ACL()
}

// A full listener accepts no connection until it knows the owner of an earlier one. A health check
// needs its token for nothing else, so it shows whether finding the owner waits.
func TestTheOwnerOfARequestIsFoundWhileTheTokensAreLoaded(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	secret, _ := l.Token(t, frontendtest.Everything, 0)
	loading := testkit.Context(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, loadingTokens{l, loading.Done()}, nil)

	s.Get("/health/live", "Authorization", "Bearer "+secret).Want(200)
	require.NoError(t, loading.Err(), "the request has waited for the tokens")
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
