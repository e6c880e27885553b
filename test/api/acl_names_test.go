package api_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/service"
)

func TestOnlyTheOwnerAndOperatorsUseASession(t *testing.T) {
	t.Parallel()
	s := startManaged(t, service.Config{})
	pay, nextPay, shop := s.token("pay"), s.token("pay"), s.token("shop")
	for _, request := range []string{
		`PUT /sessions/ID/renew `, `DELETE /sessions/ID `, `PUT /v1/session/renew/ID `, `PUT /v1/session/destroy/ID `,
		`PUT /kv/ID-free?acquire=ID `, `PUT /kv/ID-free?acquire=ID&wait=10s `, `PUT /kv/ID?acquire=ID `, `PUT /kv/ID?release=ID `,
		`PUT /v1/kv/ID-free?acquire=ID `, `PUT /v1/kv/ID?release=ID `,
		`POST /txn {"then":[{"op":"acquire","key":"ID-free","value":"","session":"ID"}]}`,
		`PUT /v1/txn [{"KV":{"Verb":"lock","Key":"ID-free","Session":"ID"}}]`,
		`PUT /v1/txn [{"KV":{"Verb":"unlock","Key":"ID","Session":"ID"}}]`,
	} {
		for _, allowed := range [][]string{nextPay, s.root} {
			id := s.Post("/sessions", "", pay...).Want(201).String("id")
			s.Put("/kv/"+id+"?acquire="+id, "", pay...).Want(200)
			parts := strings.Split(strings.ReplaceAll(request, "ID", id), " ")
			refusal := s.Do(parts[0], parts[1], parts[2], shop...).Want(403)
			require.Contains(t, string(refusal.Body), "another owner", request)
			session := s.Get("/sessions/"+id, shop...).Want(200)
			require.Equal(t, "pay", session.String("owner"))
			require.EqualValues(t, 1, session.Uint("held"), request)
			s.Do(parts[0], parts[1], parts[2], allowed...).Want(200)
		}
	}
}

// An old session is first in the queue, and its turn would keep the key from all others.
func TestTheLockQueueRefusesTheSessionOfAnotherOwner(t *testing.T) {
	t.Parallel()
	s := startManaged(t, service.Config{})
	old := s.Post("/sessions", "", s.token("pay")...).String("id")
	s.Put("/kv/k?acquire="+s.Post("/sessions", "", s.root...).String("id"), "", s.root...).Want(200)
	for _, wait := range []string{"", "&wait=5m"} {
		s.Put("/kv/k?acquire="+old+wait, "", s.token("shop")...).Want(403, "forbidden")
	}
}

func TestRulesForTheSessionsOfOneNode(t *testing.T) {
	t.Parallel()
	s := startManaged(t, service.Config{})
	s.Node.SetPolicy(t, "anonymous", `{"sessions":"write"}`)
	unowned := map[string]string{} // only the rules for nodes protect these sessions
	for _, node := range []string{"own", "visible", "hidden"} {
		s.Put("/v1/catalog/register", `{"Node":"`+node+`","Address":"10.0.0.1"}`, s.root...).Want(200)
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

func TestANewTokenContinuesTheWorkOfTheOldOne(t *testing.T) {
	t.Parallel()
	s := startManaged(t, service.Config{})
	add := func(token []string) uint64 {
		return s.Post("/add?key=n&delta=1", "", append(token, "Idempotency-Key", "once")...).Want(200).Index()
	}
	old := s.token("alice@example.com")
	first := add(old)
	s.Delete("/acl/tokens/"+s.Get("/acl/self", old...).String("id"), s.root...).Want(200)
	s.Get("/acl/self", old...).Want(401)
	require.Equal(t, "alice@example.com", s.Get("/kv/n", s.root...).String("author"))
	require.Equal(t, first, add(s.token("alice@example.com")))
	require.NotEqual(t, first, add(s.token("bob")))
}

func TestTheAuditLogHasGrantsLoginsAndDownloads(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := openAudit(path, true)
	t.Cleanup(log.Close)
	s, issuer := startManaged(t, service.Config{Audit: log}), logintest.New()
	long := fmt.Sprintf(`{"rules":{"keys":{%q:"write"}}}`, strings.Repeat("k", 3000))
	s.PutJSON("/acl/policies/long", long, s.root...).Want(200)
	shop := headerOfToken(s.Post("/acl/tokens", `{"id":"t1","name":"shop","policies":["app"]}`, s.root...))
	s.PutJSON("/acl/tokens/t1", `{"policies":["management"]}`, s.root...).Want(200)
	s.setRule("ci", issuer.Rule("app")).Want(200)
	jwt := issuer.JWT("deploy", nil)
	loggedIn := headerOfToken(s.login("ci", jwt))
	s.login("ci", logintest.New().JWT("deploy", nil)).Want(401)
	want := []string{
		`"grant":` + long + `,"proposed":["long"]`,
		`"what":["t1"],"grant":{"name":"shop","policies":["app"]},"status":201`,
		`"what":["t1"],"grant":{"policies":["management"]},"status":200`,
		`"claims":{"team":"shop"},"name_claim":"sub","policies":["app"]`,
		`"expires_in":"1h0m0s","name":"ci/deploy","policies":["app"],"subject":"deploy"},"status":201`,
		`"route":"/acl/login","what":["ci"],"reason":"its signature matches no key of the rule's issuer","status":401`,
	}
	for _, route := range []string{"/snapshot", "/v1/snapshot", "/export"} {
		s.Get(route, shop...).Want(200)
		line := `"token":"t1","name":"shop","client":"127.0.0.1","method":"GET","route":"` + route + `"`
		want = append(want, line+"}", line+`,"status":200`)
	}
	s.Put("/snapshot?with_acl=true", "no backup", shop...)
	want = append(want, `"what":["with_acl"]`)
	_, text := auditLines(t, path, 15)
	for _, part := range want {
		require.Contains(t, text, part)
	}
	require.NotContains(t, text, strings.Split(jwt, ".")[1])
	require.NotContains(t, text, loggedIn[1])
	s.Get("/export?key=a", shop...).Want(400)
}
