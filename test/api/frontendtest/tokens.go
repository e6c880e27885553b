package frontendtest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

// Managed is a node that requires tokens, with the policy "app" and the header of its first token.
type Managed struct {
	*apitest.Member
	Root []string
}

// StartManaged serves a Managed until the test ends.
func StartManaged(t *testing.T, cfg service.Config, frontends ...apitest.Frontend) Managed {
	t.Helper()
	cfg.ACL = true
	s := apitest.StartMember(t, cfg, frontends...)
	s.Node.SetPolicy(t, "app", `{"keys":{"":"write"},"sessions":"write"}`)
	return Managed{s, HeaderOfToken(s.Post("/acl/bootstrap", ""))}
}

// Token creates a token with the policy "app", and returns its header.
func (s Managed) Token(name string) []string {
	return HeaderOfToken(s.Post("/acl/tokens", `{"name":"`+name+`","policies":["app"]}`, s.Root...))
}

// HeaderOfToken returns the header that sends a newly created token.
func HeaderOfToken(created *apitest.Response) []string {
	return []string{"X-Konsul-Token", created.Want(201).String("secret")}
}

// OnlyTheOwnerAndOperatorsUseASession checks that each request is refused to another owner. A
// request is a method, a target and a body, separated by spaces. "ID" stands for the id of a
// session, and for a key that this session holds.
func OnlyTheOwnerAndOperatorsUseASession(t *testing.T, requests []string, frontends ...apitest.Frontend) {
	t.Helper()
	s := StartManaged(t, service.Config{}, frontends...)
	pay, nextPay, shop := s.Token("pay"), s.Token("pay"), s.Token("shop")
	for _, request := range requests {
		for _, allowed := range [][]string{nextPay, s.Root} {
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

// WebTokens creates the first tokens of a node. It returns the headers of a management token, and
// of two tokens with one policy that reads the service web and the nodes.
func WebTokens(s *apitest.Server) (root []string, web [2][]string) {
	bearer := func(a *apitest.Response) []string {
		return []string{"Authorization", "Bearer " + a.Want(201).String("secret")}
	}
	root = bearer(s.Post("/acl/bootstrap", ""))
	s.PutJSON("/acl/policies/web", `{"rules":{"services":{"web":"read"},"checks":"read"}}`, root...).Want(200)
	for i := range web {
		web[i] = bearer(s.Post("/acl/tokens", `{"policies":["web"]}`, root...))
	}
	return root, web
}

// LevelBelow maps each level of a rule to the next weaker one.
var LevelBelow = map[string]string{"list": "deny", "read": "list", "write": "read"}
