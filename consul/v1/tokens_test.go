package v1_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestNoWriteIsAppliedAfterItsTokenInV1(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, sessions := frontendtest.StartFollower(t, frontendV1)
		s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
		frontendtest.NoWriteIsAppliedAfterItsToken(t, f, s, []frontendtest.Request{
			{"PUT", "/v1/kv/a", "y"},
			{"PUT", "/v1/session/renew/" + sessions[0], ""},
			{"PUT", "/v1/session/destroy/" + sessions[0], ""},
			{"PUT", "/v1/agent/service/register", `{"Name":"db"}`},
			{"PUT", "/v1/agent/service/deregister/web", ""},
			{"PUT", "/v1/event/fire/e", ""},
		})
	})
}

func TestALaggingNodeRefusesADeletedTokenInV1(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, s, _ := frontendtest.StartFollower(t, frontendV1)
		frontendtest.LaggingNodeRefusesADeletedToken(t, f, s, []frontendtest.Request{
			{"GET", "/v1/catalog/services"},
			{"DELETE", "/v1/operator/raft/peer?id=n"},
		})
	})
}

func TestOnlyTheOwnerAndOperatorsUseASessionInV1(t *testing.T) {
	t.Parallel()
	frontendtest.OnlyTheOwnerAndOperatorsUseASession(t, []string{
		`PUT /v1/session/renew/ID `,
		`PUT /v1/session/destroy/ID `,
		`PUT /v1/kv/ID-free?acquire=ID `,
		`PUT /v1/kv/ID?release=ID `,
		`PUT /v1/txn [{"KV":{"Verb":"lock","Key":"ID-free","Session":"ID"}}]`,
		`PUT /v1/txn [{"KV":{"Verb":"unlock","Key":"ID","Session":"ID"}}]`,
	}, frontendV1)
}

func TestRulesForTheSessionsOfOneNode(t *testing.T) {
	t.Parallel()
	s := frontendtest.StartManaged(t, service.Config{}, frontendV1)
	s.Node.SetPolicy(t, "anonymous", `{"sessions":"write"}`)
	unowned := map[string]string{} // only the rules for nodes protect these sessions
	for _, node := range []string{"own", "visible", "hidden"} {
		s.Put("/v1/catalog/register", `{"Node":"`+node+`","Address":"10.0.0.1"}`, s.Root...).Want(200)
		unowned[node] = s.Put("/v1/session/create", `{"Node":"`+node+`","Checks":[]}`).Want(200).String("ID")
	}
	secret, _ := s.Node.Token(t, `{"node_sessions":{"OWN":"write","visible":"read"}}`, 0)
	host := []string{"X-Konsul-Token", secret}
	require.Len(t, s.Get("/sessions", host...).Want(200).Object()["sessions"], 2)
	s.Put("/v1/session/create", `{"Node":"own","Checks":[]}`, host...).Want(200)
	s.Put("/v1/session/create", `{"Node":"visible","Checks":[]}`, host...).Want(403)
	s.Post("/sessions", "", host...).Want(403)
	for node, status := range map[string]int{"own": 200, "visible": 403, "hidden": 403} {
		s.Put("/v1/session/renew/"+unowned[node], "", host...).Want(status)
		s.Put("/v1/session/destroy/"+unowned[node], "", host...).Want(status)
	}
}

func TestBothHeadersCarryAToken(t *testing.T) {
	t.Parallel()
	s := frontendtest.StartManaged(t, service.Config{}, frontendV1)
	secret := s.Post("/acl/tokens", `{"policies":["management","read-only"]}`, s.Root...).Want(201).String("secret")
	s.Put("/kv/a", "1", s.Root...).Want(200)
	s.Get("/v1/kv/a", "X-Konsul-Token", secret).Want(200)
	s.Get("/v1/kv/a", "X-Consul-Token", secret).Want(200)
	s.Get("/kv/a", "X-Consul-Token", secret).Want(401, "unauthenticated")
}

func TestAPolicyInConsulsLanguage(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := serveFrontends(t, service.Config{ACL: true, ConsulRules: aclrules.Language{}}, l, nil)
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	for range 2 { // a browser may send the form again
		header := append(s.as(admin).header, "X-Konsul-Form", "page")
		saved := s.Do("POST", "/ui/access/policy",
			`name=p&rules=key_prefix "a" { policy = "read" } mesh = "read"`, header...)
		require.Contains(t, string(saved.Want(200).Body), "mesh: it has no effect")
	}
	require.Contains(t, string(s.Get("/acl/policies/p", "X-Konsul-Token", admin).Body), `{"keys":{"prefix:a":"read"}}`)
}
