package api_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/test/api/surfacetest"
)

// routeCase calls a route and says what it needs, apart from the table in routes.go.
type routeCase struct {
	resource, level string // "" = nothing
	target, body    string // target: default the pattern with names filled in
}

var routeCases = map[string]routeCase{
	"GET /kv/{key}": {"keys", "read", "", ""}, "PUT /kv/{key}": {"keys", "write", "", "x"}, "POST /kv/{key}": {"keys", "write", "", "x"}, "DELETE /kv/{key}": {"keys", "write", "", ""},
	"GET /kv": {"keys", "list", "/kv?prefix=app/", ""}, "DELETE /kv": {"keys", "write", "/kv?prefix=app/x", ""}, "POST /rollback": {"keys", "write", "/rollback?prefix=app/x&to=1", ""},
	"GET /diff": {"keys", "read", "/diff?prefix=app/&from=1", ""}, "POST /apply": {"keys", "read", "/apply?prefix=app/x/&dry_run", `{"items":{"app/x/k":""}}`},
	"POST /batch/set": {"keys", "write", "", `{"items":{"app/x":"1"}}`}, "POST /batch/get": {"keys", "read", "", `{"keys":["app/x"]}`},
	"POST /add":          {"keys", "write", "/add?key=app/n&delta=1", ""},
	"POST /bulk":         {"keys", "read", "", `{"ops":[{"op":"get","key":"app/x"}]}`},
	"GET /changes":       {"keys", "read", "/changes?prefix=app/", ""},
	"POST /batch/delete": {"keys", "write", "", `{"keys":["app/x"]}`}, "POST /txn": {"keys", "write", "", `{"then":[{"op":"set","key":"app/x","value":"1"}]}`},
	"GET /watch":  {"keys", "read", "/watch?key=app/x&from=999999", ""}, // too new, so it does not begin
	"GET /export": {"keys", "read", "/export?prefix=app/", ""}, "POST /import": {"data", "write", "", `{}`},
	"GET /services": {"services", "list", "", ""}, "GET /services/{name}": {"services", "read", "", ""},
	"PUT /services/{name}": {"services", "write", "", `{"address":"a","port":1}`}, "DELETE /services/{name}": {"services", "write", "", ""},
	"PUT /services/{name}/heartbeat": {"services", "write", "", ""}, "GET /services/{name}/checks": {"services", "read", "", ""},
	"PUT /services/{name}/checks/{check}": {"services", "write", "", `{"status":"passing"}`},
	"GET /checks":                         {"checks", "read", "", ""}, "PUT /checks/{check}": {"checks", "write", "", `{"ttl":"1m"}`}, "DELETE /checks/{check}": {"checks", "write", "", ""},
	"PUT /checks/{check}/status": {"checks", "write", "", `{"status":"passing"}`},
	"POST /sessions":             {"sessions", "write", "", ""}, "GET /sessions": {"sessions", "read", "", ""}, "GET /sessions/{session}": {"sessions", "read", "", ""},
	"DELETE /sessions/{session}": {"sessions", "write", "", ""}, "PUT /sessions/{session}/renew": {"sessions", "write", "", ""},
	"DELETE /lock-delays": {"sessions", "write", "", ""}, // without a key; see TestOnlyAnOperatorEndsLockDelays
	"POST /backup":        {"data", "write", "", ""}, "GET /backups": {"data", "read", "", ""}, "POST /restore": {"data", "write", "", `{"path":"x"}`},
	"GET /snapshot": {"data", "read", "", ""}, "PUT /snapshot": {"data", "write", "", "x"},
	"POST /admin/config": {"cluster", "write", "", `{"persistence":{"enabled":true}}`}, "POST /admin/sync": {"cluster", "write", "", ""},
	"POST /admin/gc": {"cluster", "write", "", ""}, "POST /admin/compact": {"cluster", "write", "", ""},
	"GET /debug/pprof/{name}": {"cluster", "write", "/debug/pprof/goroutine", ""}, "GET /debug/config": {"cluster", "write", "", ""},
	"GET /debug/log-level": {"cluster", "write", "", ""}, "PUT /debug/log-level": {"cluster", "write", "", `{"level":"info"}`},
	"GET /cluster/status": {"cluster", "read", "", ""}, "GET /cluster/leader": {"cluster", "read", "", ""}, "GET /cluster/peers": {"cluster", "read", "", ""},
	"GET /cluster/digest": {"cluster", "read", "", ""}, "POST /cluster/join": {"cluster", "write", "", `{"node_id":"a"}`}, "POST /cluster/bootstrap": {"cluster", "write", "", `{}`},
	"DELETE /cluster/leave/{id}": {"cluster", "write", "", ""}, "POST /cluster/transfer": {"cluster", "write", "", `{}`}, "POST /cluster/snapshot": {"cluster", "write", "", `{}`},
	"GET /acl/self": {"", "token", "", ""}, "POST /acl/check": {"", "token", "", `{"resource":"data","level":"read"}`},
	"GET /acl/policies": {"acl", "read", "", ""}, "GET /acl/policies/{name}": {"acl", "read", "", ""}, "PUT /acl/policies/{name}": {"acl", "write", "", `{"rules":{}}`},
	"DELETE /acl/policies/{name}": {"acl", "write", "", ""}, "GET /acl/tokens": {"acl", "read", "", ""}, "POST /acl/tokens": {"acl", "write", "", `{}`},
	"DELETE /acl/self": {"", "token", "", ""}, "POST /acl/login": {}, "GET /acl/login-rules": {"acl", "read", "", ""},
	"GET /acl/login-rules/{name}": {"acl", "read", "", ""}, "PUT /acl/login-rules/{name}": {"acl", "write", "", `{}`}, "DELETE /acl/login-rules/{name}": {"acl", "write", "", ""},
	"PUT /acl/tokens/{id}": {"acl", "write", "", ""},
	"GET /acl/tokens/{id}": {"acl", "read", "", ""}, "DELETE /acl/tokens/{id}": {"acl", "write", "", ""}, "POST /acl/tokens/{id}/rotate": {"acl", "write", "", ""},
	"GET /health": {"cluster", "read", "", ""}, "GET /metrics": {"cluster", "read", "", ""},
	"GET /": {}, "GET /openapi.json": {}, "GET /health/live": {}, "GET /health/ready": {}, "POST /acl/bootstrap": {}, "POST /dns-query": {},
	"GET /acl/rules": {}, "PUT /hosts/{name}": {"hosts", "write", "", `{}`},
	"POST /hosts/{name}/changes": {"hosts", "write", "", `{"id":"a","remove_check":"a"}`},
	"POST /hosts/{name}/leave":   {"hosts", "write", "", `{}`},
}

// rules returns the rules for what the route needs, with the others at another level.
func (rc routeCase) rules(level, others string) string {
	var all []string
	for _, r := range []string{"keys", "services", "hosts", "sessions", "checks", "cluster", "data", "acl"} {
		l := others
		if r == rc.resource {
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

func (rc routeCase) request(route string) (method, target string) {
	method, pattern, _ := strings.Cut(route, " ")
	if rc.target != "" {
		return method, rc.target
	}
	return method, strings.NewReplacer("{key}", "app/x", "{name}", "web", "{check}", "ttl", "{session}", "s", "{id}", "nobody").Replace(pattern)
}

// TestEveryRouteNeedsItsToken calls all routes of the router without a token, and with unknown,
// expired, too weak and sufficient ones.
func TestEveryRouteNeedsItsToken(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	cl := apitest.SomeCluster()
	cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, nil }
	cl.BootstrapFunc = func(cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
		return cluster.BootstrapResponse{}, nil
	}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Routes: hostRoutes}, l, cl)
	expired, _ := l.Token(t, `{"keys":{"":"write"},"data":"write"}`, time.Second)
	l.Sleep(2 * time.Second) // no tick has removed it
	routes := nativeRoutes(l)
	if len(routes) != len(routeCases) {
		t.Errorf("%d routes, and %d cases", len(routes), len(routeCases))
	}
	for _, r := range routes {
		route := r.Method + " " + r.Pattern
		rc, ok := routeCases[route]
		if !ok {
			t.Errorf("%s: add it to routeCases with what it needs", route)
			continue
		}
		method, target := rc.request(route)
		call := func(secret string) *apitest.Response {
			return s.Do(method, target, rc.body, "X-Konsul-Token", secret, "Content-Type", "application/json")
		}
		if rc == (routeCase{}) {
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
		if rc.resource != "" {
			weak, _ := l.Token(t, rc.rules(surfacetest.LevelBelow[rc.level], "write"), 0)
			before := l.Published()
			a := call(weak).Want(403, "forbidden")
			if text := a.String("error"); !strings.Contains(text, rc.resource) || l.Published() != before {
				t.Errorf("%s: %s", route, text)
			}
		}
		if route == "DELETE /acl/self" {
			continue // see TestOnlyATokenFromALoginRevokesItself
		}
		right, _ := l.Token(t, rc.rules(rc.level, "deny"), 0)
		if a := call(right); a.Status == 401 || a.Status == 403 {
			t.Errorf("%s: %d %s", route, a.Status, a.Body)
		}
	}
}

// TestEveryRouteNeedsItsTokenOnAFollower: tokens are created through the leader, and checked by a
// follower.
func TestEveryRouteNeedsItsTokenOnAFollower(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, servers := apitest.StartClusterWith(t, 3, apitest.Config{Service: service.Config{ACL: true}})
		i := slices.Index(c.Nodes, c.Leader())
		leader, follower := servers[i], servers[(i+1)%3]
		var first *apitest.Response
		testkit.Until(t, "the first token", func() bool { first = leader.Post("/acl/bootstrap", ""); return first.Status == 201 })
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
			return manage("POST", "/acl/tokens", fmt.Sprintf(`{"policies":[%q],"expires_in":%q}`, name, ttl)).String("secret")
		}
		expired := token(routeCase{}.rules("", "write"), "1s")
		testkit.Until(t, "the token to expire", func() bool { return follower.Get("/kv/a", "X-Konsul-Token", expired).Status == 401 })

		cases := maps.Clone(routeCases)
		cases["GET /kv/{key}?index=1&wait=1ms"] = routeCase{resource: "keys", level: "read"}
		for route, rc := range cases {
			if rc.resource == "" {
				continue
			}
			method, target := rc.request(route)
			call := func(secret string) (a *apitest.Response) {
				testkit.Until(t, "a leader for "+route, func() bool {
					a = follower.Do(method, target, rc.body, "X-Konsul-Token", secret, "Content-Type", "application/json")
					return a.Status != 503
				})
				return a
			}
			for _, secret := range []string{"", "unknown", expired} {
				call(secret).Want(401, "unauthenticated")
			}
			call(token(rc.rules(surfacetest.LevelBelow[rc.level], "write"), "1h")).Want(403, "forbidden")
			if rc.resource == "cluster" && rc.level == "write" {
				continue // these would change the members or the leader
			}
			if a := call(token(rc.rules(rc.level, "deny"), "1h")); a.Status == 401 || a.Status == 403 || a.Status == 500 {
				t.Errorf("%s: %d %s", route, a.Status, a.Body)
			}
		}
	})
}

func TestTokensAreSentInTwoWays(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	s.Put("/kv/a", "x", "Authorization", "Bearer "+secret).Want(200)
	s.Put("/kv/a", "x", "Authorization", "bearer "+secret).Want(200)
	s.Put("/kv/a", "x", "X-Konsul-Token", secret, "Authorization", "Basic abc").Want(200)
	s.Put("/kv/a", "x", "Authorization", "Basic "+secret).Want(401, "unauthenticated")
	if a := s.Get("/kv/a"); a.Status != 401 || a.Header.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("%d %v", a.Status, a.Header)
	}
	l.SetPolicy(t, "anonymous", `{"keys":{"public/":"read"}}`)
	s.Put("/kv/public/a", "x", "X-Konsul-Token", secret).Want(200)
	s.Get("/kv/public/a").Want(200)
	s.Put("/kv/public/a", "y").Want(401, "unauthenticated")
	s.Get("/kv/a").Want(401, "unauthenticated")
	off := apitest.Start(t, apitest.Config{}, l, nil)
	off.Get("/kv/a", "X-Konsul-Token", "unknown").Want(200)
	off.Get("/acl/tokens").Want(401, "unauthenticated") // always needs one
	public := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, Admin: admin.Config{MetricsPublic: true}}}, l, nil)
	public.Get("/metrics").Want(200)
	public.Get("/health").Want(200)
	public.Get("/cluster/status").Want(401, "unauthenticated")
}
