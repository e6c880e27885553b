package frontendtest

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// RouteCase says how to call a route and what it needs, independently of the route's own
// declaration. It is an alias, so that vet lets the tables of other packages omit the field names.
type RouteCase = struct {
	Resource, Level string // "" = nothing
	Target, Body    string // the default target is the pattern with names filled in
}

// rulesFor returns the rules for what the route needs, with the others at another level.
func rulesFor(rc RouteCase, level, others string) string {
	var all []string
	for _, r := range []string{"keys", "services", "hosts", "sessions", "checks", "cluster", "data", "acl"} {
		l := others
		if r == rc.Resource {
			l = level
		}
		if r == "keys" || r == "services" || r == "hosts" {
			all = append(all, fmt.Sprintf(`%q:{"":%q}`, r, l))
		} else {
			all = append(all, fmt.Sprintf(`%q:%q`, r, l))
		}
	}
	return "{" + strings.Join(all, ",") + "}"
}

func requestFor(rc RouteCase, route string) (method, target string) {
	method, pattern, _ := strings.Cut(route, " ")
	if rc.Target != "" {
		return method, rc.Target
	}
	return method, strings.NewReplacer("{key}", "app/x", "{name}", "web", "{check}", "ttl", "{session}", "s", "{id}",
		"nobody").Replace(pattern)
}

// EveryRouteNeedsItsToken calls each route without a token, and with unknown, expired, too weak and
// sufficient ones. cfg must serve the routes. cases has each of them by its method and pattern.
func EveryRouteNeedsItsToken(t *testing.T, cfg apitest.Config, routes []api.Route, cases map[string]RouteCase) {
	t.Helper()
	cfg.Service.ACL = true
	l := apitest.NewLocal(t)
	cl := apitest.SomeCluster()
	cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, nil }
	cl.BootstrapFunc = func(cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
		return cluster.BootstrapResponse{}, nil
	}
	s := apitest.Start(t, cfg, l, cl)
	expired, _ := l.Token(t, `{"keys":{"":"write"},"data":"write"}`, time.Second)
	l.Sleep(2 * time.Second) // no tick has removed it
	if len(routes) != len(cases) {
		t.Errorf("%d routes, and %d cases", len(routes), len(cases))
	}
	for _, r := range routes {
		route := r.Method + " " + r.Pattern
		rc, ok := cases[route]
		if !ok {
			t.Errorf("%s: add a case with what it needs", route)
			continue
		}
		method, target := requestFor(rc, route)
		call := func(secret string) *apitest.Response {
			return s.Do(method, target, rc.Body, "X-Konsul-Token", secret, "Content-Type", "application/json")
		}
		if rc == (RouteCase{}) {
			if a := call(""); a.Status == 401 || a.Status == 403 {
				t.Errorf("%s: %d %s", route, a.Status, a.Body)
			}
			continue
		}
		before := l.Published()
		call("").Want(401, "unauthenticated")
		call("unknown").Want(401, "unauthenticated")
		call(expired).Want(401, "unauthenticated")
		if now := l.Published(); now != before {
			t.Fatalf("%s: something was written without a token", route)
		}
		if rc.Resource != "" {
			weak, _ := l.Token(t, rulesFor(rc, LevelBelow[rc.Level], "write"), 0)
			before := l.Published()
			a := call(weak).Want(403, "forbidden")
			if text := a.String("error"); !strings.Contains(text, rc.Resource) || l.Published() != before {
				t.Errorf("%s: %s", route, text)
			}
		}
		if route == "DELETE /acl/self" {
			continue // see TestOnlyATokenFromALoginRevokesItself
		}
		right, _ := l.Token(t, rulesFor(rc, rc.Level, "deny"), 0)
		if a := call(right); a.Status == 401 || a.Status == 403 {
			t.Errorf("%s: %d %s", route, a.Status, a.Body)
		}
	}
}

// NoResponseMayBeCached checks that s forbids caching in the responses of all routes of the
// frontends, with and without a token, and in those to unknown paths and methods.
func NoResponseMayBeCached(t *testing.T, s *apitest.Server, secret string, frontends ...api.Frontend) {
	t.Helper()
	check := func(method, target, secret string) {
		// The parameter shortens a CPU profile. A watch does not end, so no body is read.
		if strings.Contains(target, "pprof") {
			target += "?seconds=1"
		}
		resp, err := s.HTTP.Client().Transport.RoundTrip(s.Request(method, target, nil, "X-Konsul-Token", secret))
		require.NoError(t, err, "%s %s", method, target)
		require.NoError(t, resp.Body.Close())
		assert.Equal(t, []string{"no-store"}, resp.Header["Cache-Control"], "%s %s: %s", method, target, resp.Status)
	}
	for _, frontend := range frontends {
		require.NotEmpty(t, frontend.Routes)
		for _, r := range frontend.Routes {
			pattern := strings.ReplaceAll(frontend.Prefix+r.Pattern, "{file}", "console.css")
			method, target := requestFor(RouteCase{}, r.Method+" "+pattern)
			check(method, target, "")
			check(method, target, secret)
			check(http.MethodPatch, target, secret)
		}
		check(http.MethodGet, frontend.Prefix+"/nowhere", secret)
		check("UNKNOWN", frontend.Prefix+"/nowhere", secret)
	}
}

// EveryRouteNeedsItsTokenOnAFollower is like EveryRouteNeedsItsToken, but the tokens are created
// through a leader and checked by a follower. It runs in a bubble.
func EveryRouteNeedsItsTokenOnAFollower(t *testing.T, cfg apitest.Config, cases map[string]RouteCase) {
	t.Helper()
	cfg.Service.ACL = true
	bubble.Test(t, func(t *testing.T) {
		c, servers := apitest.StartClusterWith(t, 3, cfg)
		i := slices.Index(c.Nodes, c.Leader())
		leader, follower := servers[i], servers[(i+1)%3]
		var first *apitest.Response
		testkit.Until(t, "the first token", func() bool {
			first = leader.Post("/acl/bootstrap", "")
			return first.Status == 201
		})
		manage := func(method, target, body string) (a *apitest.Response) {
			testkit.Until(t, target, func() bool {
				a = leader.Do(method, target, body, "X-Konsul-Token", first.String("secret"))
				return a.Status < 300
			})
			return a
		}
		token := func(rules, ttl string) string {
			name := strings.ToLower(rand.Text())
			manage("PUT", "/acl/policies/"+name, `{"rules":`+rules+`}`)
			return manage("POST", "/acl/tokens",
				fmt.Sprintf(`{"policies":[%q],"expires_in":%q}`, name, ttl)).String("secret")
		}
		expired := token(rulesFor(RouteCase{}, "", "write"), "1s")
		testkit.Until(t, "the token to expire", func() bool {
			return follower.Get("/kv/a", "X-Konsul-Token", expired).Status == 401
		})

		for route, rc := range cases {
			if rc.Resource == "" {
				continue
			}
			method, target := requestFor(rc, route)
			call := func(secret string) (a *apitest.Response) {
				testkit.Until(t, "a leader for "+route, func() bool {
					a = follower.Do(method, target, rc.Body, "X-Konsul-Token", secret, "Content-Type",
						"application/json")
					return a.Status != 503
				})
				return a
			}
			for _, secret := range []string{"", "unknown", expired} {
				call(secret).Want(401, "unauthenticated")
			}
			call(token(rulesFor(rc, LevelBelow[rc.Level], "write"), "1h")).Want(403, "forbidden")
			if rc.Resource == "cluster" && rc.Level == "write" {
				continue // these would change the members or the leader
			}
			a := call(token(rulesFor(rc, rc.Level, "deny"), "1h"))
			if a.Status == 401 || a.Status == 403 || a.Status == 500 {
				t.Errorf("%s: %d %s", route, a.Status, a.Body)
			}
		}
	})
}
