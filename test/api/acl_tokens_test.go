package api_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

func TestOperationsOnTokensNeedATokenEvenWhileTokensAreOff(t *testing.T) {
	t.Parallel()
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			return map[string]error{
				"Create":   apitest.ErrorOf(s.Tokens.Create(ctx, c, wire.TokenRequest{})),
				"Update":   apitest.ErrorOf(s.Tokens.Update(ctx, c, "a", wire.TokenUpdate{})),
				"Rotate":   apitest.ErrorOf(s.Tokens.Rotate(ctx, c, "a")),
				"Get":      apitest.ErrorOf(s.Tokens.Get(ctx, c, "a")),
				"List":     apitest.ErrorOf(s.Tokens.List(ctx, c)),
				"Delete":   s.Tokens.Delete(ctx, c, "a"),
				"Self":     apitest.ErrorOf(s.Tokens.Self(ctx, c)),
				"Check":    apitest.ErrorOf(s.Tokens.Check(ctx, c, wire.AccessCheck{})),
				"Policies": apitest.ErrorOf(s.Tokens.Policies(ctx, c)),
				"Policy":   apitest.ErrorOf(s.Tokens.Policy(ctx, c, "a")),
				"SetPolicy": apitest.ErrorOf(s.Tokens.SetPolicy(ctx, c, "a",
					wire.PolicyRequest{Rules: &wire.Rules{}})),
				"DeleteSelf": apitest.ErrorOf(s.Tokens.DeleteSelf(ctx, c)),
				"LoginRules": apitest.ErrorOf(s.Tokens.LoginRules(ctx, c)),
				"LoginRule":  apitest.ErrorOf(s.Tokens.LoginRule(ctx, c, "a")),
				"SetLoginRule": apitest.ErrorOf(s.Tokens.SetLoginRule(ctx, c, "a",
					wire.LoginRule{Issuer: "https://a"})),
				"DeleteLoginRule": s.Tokens.DeleteLoginRule(ctx, c, "a"),
				"DeletePolicy":    s.Tokens.DeletePolicy(ctx, c, "a"),
			}
		})
}

func TestPoliciesAndTokensOfAManager(t *testing.T) {
	t.Parallel()
	s := apitest.StartMember(t, service.Config{ACL: true})
	manager, _ := s.Node.Token(t, `{"acl":"write"}`, 0)
	as := func(secret string) []string { return []string{"X-Konsul-Token", secret} }
	create := func(policies string) *apitest.Response {
		return s.Post("/acl/tokens", `{"policies":`+policies+`}`, as(manager)...)
	}
	both := create(`["management","read-only"]`).Want(201).String("secret")
	s.Get("/acl/tokens", as(both)...).Want(200)
	s.Put("/kv/a", "1", as(both)...).Want(200)
	s.Get("/kv/a", "X-Consul-Token", both).Want(401, "unauthenticated")
	create(`["Management"]`).Want(404, "policy_not_found")

	refusal := s.PutJSON("/acl/policies/p", `{"rules":{"keys":{"":"read","secret/*":"deny"}}}`,
		as(manager)...).Want(400, "bad_request")
	require.Contains(t, refusal.String("error"), `use "secret/"`)

	s.PutJSON("/acl/policies/dns", `{"rules":{"services":{"":"read"},"checks":"read"}}`, as(manager)...).Want(200)
	s.Get("/services").Want(401, "unauthenticated")
}

// A proxy on the node's machine connects from there for others.
func TestTheFirstTokenIsNotGivenThroughAProxy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, servers := apitest.StartClusterWith(t, 1, apitest.Config{Service: service.Config{ACL: true}})
		for _, header := range []string{
			"Forwarded", "Via", "X-Real-IP", "X-Forwarded-For", "X-Forwarded-Host", "x-forwarded-proto",
		} {
			servers[0].Post("/acl/bootstrap", "", header, "a").Want(403, "forbidden")
		}
		conn := apitest.Raw(t, servers[0],
			"POST /acl/bootstrap HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n")
		if response, err := io.ReadAll(conn); err != nil || !strings.Contains(string(response), " 403 ") {
			t.Errorf("like nginx: %s, %v", response, err)
		}
		servers[0].Post("/acl/bootstrap", "").Want(201)
	})
}

func TestTheFirstTokenIsOnlyGivenOverLoopback(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, apitest.NewLocal(t), nil)
	for _, c := range []struct {
		remote, local, want string
	}{
		{"192.0.2.1", "127.0.0.1", "over a loopback address"},
		{"127.0.0.1", "192.0.2.2", "over a loopback address"},
		{"127.0.0.1", "127.0.0.1", "user is unknown"},
	} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.local)})
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/acl/bootstrap", nil)
		w := httptest.NewRecorder()
		r.RemoteAddr = c.remote + ":1"
		s.ServeHTTP(w, r)
		if w.Code != 403 || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("from %s to %s: %d %s", c.remote, c.local, w.Code, w.Body)
		}
	}
	s.Post("/acl/bootstrap", "").Want(201)
}
