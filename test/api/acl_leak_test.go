package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestADeniedNameIsShutOutAlone(t *testing.T) {
	t.Parallel()
	s, issuer := frontendtest.StartManaged(t, service.Config{}), logintest.New()
	deny := func(names ...string) *apitest.Response {
		rule := apitest.LoginRule(issuer, "app")
		rule.DeniedNames = names
		return setRule(s, "ci", rule)
	}
	deny().Want(200)
	stolen := issuer.JWT("shop", nil)
	thief := frontendtest.HeaderOfToken(logIn(s, "ci", stolen))
	other := frontendtest.HeaderOfToken(logIn(s, "ci", issuer.JWT("shop-2", nil)))

	for _, name := range []string{"shop", "cd/shop", "ci/", "ci/shop ", ""} {
		deny(name).Want(400, "bad_request")
	}
	var many []string
	for i := range acl.MaxDenied + 1 {
		many = append(many, fmt.Sprint("ci/", i))
	}
	deny(many...).Want(413, "too_large")
	deny(many[1:]...).Want(200)
	s.Put("/kv/a", "1", thief...).Want(200)

	index := deny("ci/shop", "ci/mail").Want(200).Uint("modify_index")
	require.Equal(t, index, deny("ci/mail", "ci/shop").Want(200).Uint("modify_index"), "another order is no change")
	s.Put("/kv/a", "1", thief...).Want(401)
	require.Contains(t, logIn(s, "ci", stolen).Want(401, "unauthenticated").String("error"), "denied_names")
	logIn(s, "ci", issuer.JWT("shop-2", nil)).Want(201)

	deny().Want(200)
	logIn(s, "ci", stolen).Want(201)
	s.Put("/kv/a", "1", thief...).Want(401)
	s.Put("/kv/a", "1", other...).Want(200)
}

func TestOnlyAnOperatorEndsLockDelays(t *testing.T) {
	t.Parallel()
	s := frontendtest.StartManaged(t, service.Config{})
	as := func(rules string) []string {
		secret, _ := s.Node.Token(t, rules, 0)
		return []string{"X-Konsul-Token", secret}
	}
	shop, operator := s.Token("shop"), as(`{"sessions":"write","cluster":"write"}`)
	lost := s.Post("/sessions", `{"lock_delay":"1h"}`, shop...).Want(201).String("id")
	next := s.Post("/sessions", "{}", shop...).Want(201).String("id")
	for _, key := range []string{"a", "a/1", "a/2", "b"} {
		s.Put("/kv/"+key+"?acquire="+lost, "", shop...).Want(200)
	}
	s.Delete("/sessions/"+lost, shop...).Want(200)

	s.Delete("/lock-delays?key=a", shop...).Want(403, "forbidden")
	s.Delete("/lock-delays?key=a", as(`{"node_sessions":{"n":"write"},"cluster":"write"}`)...).Want(403, "forbidden")
	s.Delete("/lock-delays?key=a", append(operator, "Idempotency-Key", "k")...).Want(400, "bad_request")
	for _, query := range []string{"", "key=", "prefix=", "key=a&prefix=a", "key=a&all=true"} {
		s.Delete("/lock-delays?"+query, operator...).Want(400, "bad_request")
	}
	for _, c := range []struct {
		query, key string
		ended      uint64
	}{{"key=a", "a", 1}, {"prefix=a", "a/1", 2}, {"all=true", "b", 1}} {
		s.Put("/kv/"+c.key+"?acquire="+next, "", shop...).Want(409, "lock_delay")
		require.Equal(t, c.ended, s.Delete("/lock-delays?"+c.query, operator...).Want(200).Uint("ended"), c.query)
		s.Put("/kv/"+c.key+"?acquire="+next, "", shop...).Want(200)
	}
	require.Equal(t, next, s.Get("/kv/a", shop...).String("session"), "a held lock stays")
}

func TestAWaitingSessionGetsTheLockWhenItsDelayIsEnded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := apitest.StartLocal(t)
		lost := session(t, s, `{"lock_delay":"1h"}`)
		s.Put("/kv/job?acquire="+lost, "").Want(200)
		s.Delete("/sessions/" + lost).Want(200)
		waiting := contend(s, session(t, s, ""))
		begin := time.Now()
		s.Delete("/lock-delays?key=job").Want(200)
		(<-waiting).Want(200)
		require.LessOrEqual(t, time.Since(begin), time.Second)
	})
}
