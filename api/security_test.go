package api_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/consul"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/backups"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// A stored page must not run in the origin of the console, and other origins must not read it.
func TestNoResponseRunsAsAPage(t *testing.T) {
	s := apitest.Start(t, apitest.Config{Surfaces: []apitest.Surface{
		func(svc *service.Service) api.Surface { return consul.Surface(svc, consul.Config{}) },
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

func TestPoliciesAndTokensOfAManager(t *testing.T) {
	s := startMember(t, service.Config{ACL: true})
	manager, _ := s.node.Token(t, `{"acl":"write"}`, 0)
	as := func(secret string) []string { return []string{"X-Konsul-Token", secret} }
	create := func(policies string) *apitest.Response {
		return s.Post("/acl/tokens", `{"policies":`+policies+`}`, as(manager)...)
	}
	both := create(`["management","read-only"]`).Want(201).String("secret")
	s.Get("/acl/tokens", as(both)...).Want(200)
	s.Put("/kv/a", "1", as(both)...).Want(200)
	s.Get("/v1/kv/a", as(both)...).Want(200)
	s.Get("/v1/kv/a", "X-Consul-Token", both).Want(200)
	s.Get("/kv/a", "X-Consul-Token", both).Want(401, "unauthenticated")
	create(`["Management"]`).Want(404, "policy_not_found")

	refusal := s.PutJSON("/acl/policies/p", `{"rules":{"keys":{"":"read","secret/*":"deny"}}}`, as(manager)...).Want(400, "bad_request")
	require.Contains(t, refusal.String("error"), `use "secret/"`)

	s.PutJSON("/acl/policies/dns", `{"rules":{"services":{"":"read"},"checks":"read"}}`, as(manager)...).Want(200)
	s.Get("/services").Want(401, "unauthenticated")
}

// The level of data is independent of the rules for keys.
func TestDataPermissionsCoverAllKeys(t *testing.T) {
	s := startMember(t, service.Config{ACL: true})
	writer, _ := s.node.Token(t, `{"data":"write","keys":{"":"deny"},"services":{"":"deny"}}`, 0)
	reader, _ := s.node.Token(t, `{"data":"read","keys":{"":"deny"}}`, 0)
	document := `{"kv":{"secret/a":"1"},"services":{"web":{"address":"h","port":1}}}`
	s.Post("/import", document, "X-Konsul-Token", reader).Want(403, "forbidden")
	imported := s.Post("/import", document, "X-Konsul-Token", writer).Want(200)
	require.EqualValues(t, 2, imported.Uint("kv")+imported.Uint("services"))

	records, err := snapshot.NewReader(bytes.NewReader(s.Get("/snapshot", "X-Konsul-Token", reader).Want(200).Body))
	require.NoError(t, err)
	for found := false; !found; {
		r, err := records.Next()
		require.NoError(t, err, "the backup does not have the key")
		found = bytes.HasSuffix(r.Key, []byte("secret/a"))
	}
}

func TestAnImportRefusesRedactedChecks(t *testing.T) {
	for _, registration := range []string{
		`/services/web {"address":"h","port":1,"checks":[{"http":"http://h/?key=secret"}]}`,
		`/v1/agent/service/register {"Name":"web","Check":{"HTTP":"http://h/","Header":{"A":["secret"]},"Interval":"1s"}}`,
		`/checks/disk {"http":"http://secret@h/"}`,
	} {
		s := startMember(t, service.Config{ACL: true})
		owner, _ := s.node.Token(t, `{"services":{"":"write"},"checks":"write","data":"write"}`, 0)
		reader, _ := s.node.Token(t, `{"services":{"":"read"},"checks":"read"}`, 0)
		export := func(secret string) string {
			return string(s.Get("/export", "Authorization", "Bearer "+secret).Want(200).Body)
		}
		s.put([]string{`/services/db {"address":"h","port":1,"checks":[{"http":"http://h/"}]}`}, "Authorization", "Bearer "+owner)
		s.Post("/import", export(reader), "Authorization", "Bearer "+owner).Want(200) // it omits nothing

		s.put([]string{registration}, "Authorization", "Bearer "+owner)
		refusal := s.Post("/import", export(reader), "Authorization", "Bearer "+owner).Want(400, "bad_request")
		require.Contains(t, refusal.String("error"), "export again with checks: write")
		require.Contains(t, export(owner), "secret")
	}
}

// A client that runs a check itself reads its definition from the catalog.
func TestOnlyOwnersReadTheSecretsOfChecksInV1(t *testing.T) {
	s := startMember(t, service.Config{ACL: true})
	owner, _ := s.node.Token(t, `{"services":{"":"write"},"checks":"write"}`, 0)
	reader, _ := s.node.Token(t, `{"services":{"":"read"},"checks":"read"}`, 0)
	s.registerEverything("Authorization", "Bearer "+owner)
	for target, ownerReads := range map[string]bool{
		"/v1/health/service/web": true, "/v1/health/node/far": true, "/v1/health/state/any": true,
		"/v1/health/node/one": false, "/v1/agent/checks": false, "/v1/agent/service/web": false, "/services/web": false, "/checks": false,
	} {
		require.NotContains(t, string(s.Get(target, "Authorization", "Bearer "+reader).Want(200).Body), "secret", target)
		require.Equal(t, ownerReads, bytes.Contains(s.Get(target, "Authorization", "Bearer "+owner).Want(200).Body, []byte("secret")), target)
	}
}

// With the policy of docs/security.md for the change to tokens, only the routes for tokens need
// one.
func TestTheAnonymousPolicyOfTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../docs/security.md")
	require.NoError(t, err)
	rules := regexp.MustCompile(`echo '(.*)' \| konsul acl policy set anonymous`).FindSubmatch(guide)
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

func TestAnEmptyListOfV1IsAuditedAsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	log := openAudit(path, false)
	t.Cleanup(log.Close)
	startMember(t, service.Config{ACL: true, Audit: log}).Get("/v1/catalog/services").Want(200)
	testkit.Until(t, "the line in the audit log", func() bool {
		text, _ := os.ReadFile(path)
		return bytes.Contains(text, []byte(`"route":"/v1/catalog/services"`))
	})
}
