package api_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestOnlyTheOwnerAndOperatorsUseASession(t *testing.T) {
	t.Parallel()
	frontendtest.OnlyTheOwnerAndOperatorsUseASession(t, []string{
		`PUT /sessions/ID/renew `,
		`DELETE /sessions/ID `,
		`PUT /kv/ID-free?acquire=ID `,
		`PUT /kv/ID-free?acquire=ID&wait=10s `,
		`PUT /kv/ID?acquire=ID `,
		`PUT /kv/ID?release=ID `,
		`POST /txn {"then":[{"op":"acquire","key":"ID-free","value":"","session":"ID"}]}`,
	})
}

// An old session is first in the queue, and its turn would keep the key from all others.
func TestTheLockQueueRefusesTheSessionOfAnotherOwner(t *testing.T) {
	t.Parallel()
	s := frontendtest.StartManaged(t, service.Config{})
	old := s.Post("/sessions", "", s.Token("pay")...).String("id")
	s.Put("/kv/k?acquire="+s.Post("/sessions", "", s.Root...).String("id"), "", s.Root...).Want(200)
	for _, wait := range []string{"", "&wait=5m"} {
		s.Put("/kv/k?acquire="+old+wait, "", s.Token("shop")...).Want(403, "forbidden")
	}
}

func TestANewTokenContinuesTheWorkOfTheOldOne(t *testing.T) {
	t.Parallel()
	s := frontendtest.StartManaged(t, service.Config{})
	add := func(token []string) uint64 {
		return s.Post("/add?key=n&delta=1", "", append(token, "Idempotency-Key", "once")...).Want(200).Index()
	}
	old := s.Token("alice@example.com")
	first := add(old)
	s.Delete("/acl/tokens/"+s.Get("/acl/self", old...).String("id"), s.Root...).Want(200)
	s.Get("/acl/self", old...).Want(401)
	require.Equal(t, "alice@example.com", s.Get("/kv/n", s.Root...).String("author"))
	require.Equal(t, first, add(s.Token("alice@example.com")))
	require.NotEqual(t, first, add(s.Token("bob")))
}

func TestTheAuditLogHasGrantsLoginsAndDownloads(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, true)
	t.Cleanup(log.Close)
	s, issuer := frontendtest.StartManaged(t, service.Config{Audit: log}), logintest.New()
	long := fmt.Sprintf(`{"rules":{"keys":{%q:"write"}}}`, strings.Repeat("k", 3000))
	s.PutJSON("/acl/policies/long", long, s.Root...).Want(200)
	shop := frontendtest.HeaderOfToken(s.Post("/acl/tokens", `{"id":"t1","name":"shop","policies":["app"]}`, s.Root...))
	s.PutJSON("/acl/tokens/t1", `{"policies":["management"]}`, s.Root...).Want(200)
	setRule(s, "ci", apitest.LoginRule(issuer, "app")).Want(200)
	jwt := issuer.JWT("deploy", nil)
	loggedIn := frontendtest.HeaderOfToken(logIn(s, "ci", jwt))
	logIn(s, "ci", logintest.New().JWT("deploy", nil)).Want(401)
	want := []string{
		`"grant":` + long + `,"proposed":["long"]`,
		`"what":["t1"],"grant":{"name":"shop","policies":["app"]},"status":201`,
		`"what":["t1"],"grant":{"policies":["management"]},"status":200`,
		`"claims":{"team":"shop"},"name_claim":"sub","policies":["app"]`,
		`"expires_in":"1h0m0s","name":"ci/deploy","policies":["app"],"subject":"deploy"},"status":201`,
		`"route":"/acl/login","what":["ci"],"reason":"its signature matches no key of the rule's issuer","status":401`,
	}
	for _, route := range []string{"/snapshot", "/export"} {
		s.Get(route, shop...).Want(200)
		line := `"token":"t1","name":"shop","client":"127.0.0.1","method":"GET","route":"` + route + `"`
		want = append(want, line+"}", line+`,"status":200`)
	}
	s.Put("/snapshot?with_acl=true", "no backup", shop...)
	want = append(want, `"what":["with_acl"]`)
	_, text := frontendtest.AuditLines(t, path, 13)
	for _, part := range want {
		require.Contains(t, text, part)
	}
	require.NotContains(t, text, strings.Split(jwt, ".")[1])
	require.NotContains(t, text, loggedIn[1])
	s.Get("/export?key=a", shop...).Want(400)
}
