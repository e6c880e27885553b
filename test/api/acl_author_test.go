package api_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestPoliciesTokensAndLoginRulesHaveAnAuthor(t *testing.T) {
	t.Parallel()
	log, issuer := &testkit.Log{}, logintest.New()
	s := frontendtest.StartManaged(t, service.Config{Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	s.Node.Wall = func() time.Time { return now }
	operator := func(name string) []string {
		return frontendtest.HeaderOfToken(s.Post("/acl/tokens",
			`{"name":"`+name+`","policies":["management"]}`, s.Root...))
	}
	rule, err := json.Marshal(apitest.LoginRule(issuer, "app"))
	require.NoError(t, err)
	for _, c := range []struct{ author, method, target, body, record string }{
		{"alice", "PUT", "/acl/policies/p", `{"rules":{}}`, "/acl/policies/p"},
		{"bob", "PUT", "/acl/policies/p", `{"rules":{"data":"read"}}`, "/acl/policies/p"},
		{"carol", "POST", "/acl/tokens", `{"id":"t"}`, "/acl/tokens/t"},
		{"dave", "PUT", "/acl/tokens/t", `{"policies":["p"]}`, "/acl/tokens/t"},
		{"erin", "POST", "/acl/tokens/t/rotate", "", "/acl/tokens/t"},
		{"frank", "PUT", "/acl/login-rules/ci", string(rule), "/acl/login-rules/ci"},
	} {
		now = now.Add(time.Minute)
		written := s.Do(c.method, c.target, c.body, operator(c.author)...)
		require.NotContains(t, written.Object(), "author")
		stored := s.Get(c.record, s.Root...).Want(200)
		require.Equal(t, c.author, stored.String("author"))
		require.Equal(t, now.Format(time.RFC3339), stored.String("time"))
	}

	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	require.Equal(t, "frank", s.Get("/acl/login-rules/ci", s.Root...).String("author"), "an equal rule is no change")
	job := frontendtest.HeaderOfToken(logIn(s, "ci", issuer.JWT("job", nil)))
	require.Equal(t, "ci/job", s.Get("/acl/self", job...).String("author"))

	for _, record := range []string{"tokens/t", "policies/p", "login-rules/ci"} {
		s.Delete("/acl/"+record, operator("grace")...).Want(200)
	}
	require.Regexp(t, "(?s)id=t author=grace.*name=p author=grace.*name=ci author=grace", log.String())
}

func TestAChangeOfMembersIsLoggedWithItsCaller(t *testing.T) {
	t.Parallel()
	log, node, members := &testkit.Log{}, apitest.NewLocal(t), apitest.SomeCluster()
	cfg := service.Config{ACL: true, Logger: hclog.New(&hclog.LoggerOptions{Output: log})}
	s := apitest.Start(t, apitest.Config{Service: cfg}, node, members)
	secret, name := node.Token(t, `{"cluster":"write"}`, 0)
	token, caller := []string{"X-Konsul-Token", secret}, " author="+name+" client=127.0.0.1"
	members.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, nil }
	members.LeaveFunc = func(id string) error {
		return map[string]error{"slow": raftstore.ErrOutcomeUnknown, "missing": cluster.ErrUnknownMember}[id]
	}

	s.Post("/cluster/join", `{"node_id":"n4","address":"n4:7000","voter":false}`, token...).Want(200)
	require.Contains(t, log.String(), "node=n4 address=n4:7000 voter=false"+caller)
	s.Post("/cluster/transfer", `{"to":"n2"}`, token...).Want(200)
	require.Contains(t, log.String(), "leadership transferred on request: node=n2"+caller)
	s.Delete("/cluster/leave/n4", token...).Want(200)
	require.Contains(t, log.String(), "member removed on request: node=n4"+caller)
	s.Delete("/cluster/leave/slow", token...).Want(504)
	require.Contains(t, log.String(), "node=slow outcome=unknown"+caller)
	s.Delete("/cluster/leave/missing", token...).Want(404)
	require.NotContains(t, log.String(), "node=missing")
}
