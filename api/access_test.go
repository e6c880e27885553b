package api_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/admin"
	"github.com/neogan74/konsul/api/service/backups"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// routeCase calls a route and says what it needs, apart from the table in routes.go.
type routeCase struct {
	resource, level string // "" = nothing
	target, body    string // target: default the pattern with names filled in
}

var routeCases = map[string]routeCase{
	"GET /kv/{key}": {"keys", "read", "", ""}, "PUT /kv/{key}": {"keys", "write", "", "x"}, "POST /kv/{key}": {"keys", "write", "", "x"}, "DELETE /kv/{key}": {"keys", "write", "", ""},
	"GET /kv": {"keys", "list", "/kv?prefix=app/", ""}, "DELETE /kv": {"keys", "write", "/kv?prefix=app/x", ""}, "POST /rollback": {"keys", "write", "/rollback?prefix=app/x&to=1", ""},
	"POST /batch/set": {"keys", "write", "", `{"items":{"app/x":"1"}}`}, "POST /batch/get": {"keys", "read", "", `{"keys":["app/x"]}`},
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
	"POST /backup": {"data", "write", "", ""}, "GET /backups": {"data", "read", "", ""}, "POST /restore": {"data", "write", "", `{"path":"x"}`},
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
	"GET /acl/tokens/{id}": {"acl", "read", "", ""}, "DELETE /acl/tokens/{id}": {"acl", "write", "", ""}, "POST /acl/tokens/{id}/rotate": {"acl", "write", "", ""},
	"GET /health": {"cluster", "read", "", ""}, "GET /metrics": {"cluster", "read", "", ""},
	"GET /": {}, "GET /openapi.json": {}, "GET /health/live": {}, "GET /health/ready": {}, "POST /acl/bootstrap": {}, "POST /dns-query": {},
	"GET /acl/rules": {}, "PUT /hosts/{name}": {"hosts", "write", "", `{}`},
	"POST /hosts/{name}/changes": {"hosts", "write", "", `{"id":"a","remove_check":"a"}`},
}

var lower = map[string]string{"list": "deny", "read": "list", "write": "read"}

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
	l := apitest.NewLocal(t)
	cl := someCluster()
	cl.JoinFunc = func(cluster.JoinRequest) (cluster.JoinResponse, error) { return cluster.JoinResponse{}, nil }
	cl.BootstrapFunc = func(cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
		return cluster.BootstrapResponse{}, nil
	}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, cl)
	expired, _ := l.Token(t, `{"keys":{"":"write"},"data":"write"}`, time.Second)
	l.Sleep(2 * time.Second) // no tick has removed it
	routes := s.Routes()
	if len(routes) != len(routeCases) {
		t.Errorf("%d routes, and %d cases", len(routes), len(routeCases))
	}
	for _, route := range routes {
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
			weak, _ := l.Token(t, rc.rules(lower[rc.level], "write"), 0)
			before := l.Published()
			a := call(weak).Want(403, "forbidden")
			if text := a.String("error"); !strings.Contains(text, rc.resource) || l.Published() != before {
				t.Errorf("%s: %s", route, text)
			}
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
	bubble.Test(t, func(t *testing.T) {
		c, servers := startClusterWith(t, 3, apitest.Config{Service: service.Config{ACL: true}})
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
			call(token(rc.rules(lower[rc.level], "write"), "1h")).Want(403, "forbidden")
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

// TestWritesAreRefusedAsAWhole: one thing that is not allowed is enough, before anything is
// written.
func TestWritesAreRefusedAsAWhole(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"app/":"write","app/secret/":"deny","shared/":"read","names/":"list"},"services":{"web":"write"}}`, 0)
	before := l.Published()
	for _, c := range []struct{ method, target, body, needs string }{
		{"POST", "/batch/set", `{"items":{"app/a":"1","shared/a":"1"}}`, `keys "shared/a": write`},
		{"POST", "/batch/delete", `{"keys":["app/a","app/secret/a"]}`, `keys "app/secret/a": write`},
		{"POST", "/txn", `{"then":[{"op":"set","key":"app/a","value":"1"},{"op":"get","key":"names/a"}]}`, `keys "names/a": read`},
		{"POST", "/txn", `{"then":[{"op":"set","key":"app/a","value":"1"}],"else":[{"op":"delete","key":"shared/a"}]}`, `keys "shared/a": write`},
		{"POST", "/txn", `{"compare":[{"key":"app/secret/a","target":"value","op":"<","value":"m"}],"then":[{"op":"get","key":"app/a"}]}`, `keys "app/secret/a": read`},
		{"POST", "/txn", `{"compare":[{"key":"names/a","target":"exists","op":"=","value":true}]}`, `keys "names/a": read`},
		{"POST", "/txn", `{"then":[{"op":"delete_prefix","key":"app/"}]}`, `all keys below "app/": write`},
		{"POST", "/txn", `{"then":[{"op":"acquire","key":"shared/a","value":"","session":"s"}]}`, `keys "shared/a": write`},
		{"DELETE", "/kv?prefix=app/", "", `all keys below "app/": write`},
		{"DELETE", "/kv?prefix=app/s", "", `all keys below "app/s": write`},
		{"DELETE", "/kv?all=true", "", `all keys below "": write`},
		{"PUT", "/services/web", `{"address":"a","port":1,"checks":[{"ttl":"1s"},{"http":"http://169.254.169.254/"}]}`, `checks: write`},
		{"PUT", "/services/web", `{"address":"a","port":1,"checks":[{"tcp":"b:22"}]}`, `checks: write`},
	} {
		a := s.Do(c.method, c.target, c.body, "X-Konsul-Token", secret, "Idempotency-Key", "k").Want(403, "forbidden")
		if text := a.String("error"); !strings.Contains(text, c.needs) || l.Published() != before {
			t.Errorf("%s %s: %s", c.target, c.body, text)
		}
	}
	s.Do("DELETE", "/kv?prefix=app/t", "", "X-Konsul-Token", secret).Want(200)
	s.Do("PUT", "/services/web", `{"address":"a","port":1,"checks":[{"ttl":"1s"}]}`, "X-Konsul-Token", secret).Want(200)
	s.Do("POST", "/txn", `{"compare":[{"key":"shared/a","target":"exists","op":"=","value":true}],"then":[{"op":"get","key":"shared/a"}]}`, "X-Konsul-Token", secret).Want(200)
}

// TestARestoreGrantsNoPermissions: a backup with other tokens needs more than a restore does.
func TestARestoreGrantsNoPermissions(t *testing.T) {
	l := apitest.NewLocal(t)
	data, _ := l.Token(t, `{"data":"write"}`, 0)
	admin, _ := l.Token(t, `{"data":"write","acl":"write"}`, 0)
	for _, on := range []bool{true, false} {
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: on}}, l, nil)
		s.Put("/snapshot?with_acl", "x", "X-Konsul-Token", data).Want(403, "forbidden")
		s.Post("/restore", `{"path":"x","with_acl":true}`, "X-Konsul-Token", data).Want(403, "forbidden")
		s.Put("/snapshot?with_acl", "x").Want(401, "unauthenticated")
		s.Put("/snapshot?with_acl", "x", "X-Konsul-Token", admin).Want(400, "not_a_backup")
		s.Put("/snapshot", "x", "X-Konsul-Token", data).Want(400, "not_a_backup")
	}
}

// TestIdempotencyKeysBelongToTokens: a token never gets the response to another one's request.
func TestIdempotencyKeysBelongToTokens(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	one, _ := l.Token(t, `{"keys":{"":"write"},"sessions":"write"}`, 0)
	two, _ := l.Token(t, `{"keys":{"":"write"},"sessions":"write"}`, 0)
	put := func(secret, value string) uint64 {
		return s.Put("/kv/a", value, "X-Konsul-Token", secret, "Idempotency-Key", "k").Want(200).Uint("modify_index")
	}
	first, other := put(one, "x"), put(two, "y")
	if first == other || put(one, "x") != first || put(two, "y") != other {
		t.Errorf("%d %d", first, other)
	}
	session := func(secret string) string {
		return s.Do("POST", "/sessions", "", "X-Konsul-Token", secret, "Idempotency-Key", "s").Want(201).String("id")
	}
	if a, b := session(one), session(two); a == b || session(one) != a {
		t.Errorf("sessions %s and %s", a, b)
	}
}

// TestAnUnknownTokenAsksTheLeaderOnce: strangers can send as many as they like.
func TestAnUnknownTokenAsksTheLeaderOnce(t *testing.T) {
	l := apitest.NewLocal(t)
	var asked atomic.Int64
	node := &apitest.Node{Node: l, ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		asked.Add(1)
		return l.View(ctx, o)
	}}
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200) // now the node's tokens are confirmed
	asked.Store(0)
	s.Get("/kv/a", "X-Konsul-Token", "unknown").Want(401, "unauthenticated")
	if n := asked.Load(); n != 1 {
		t.Errorf("the node asked %d times", n)
	}
}

// A node without contact cannot find out that a token was deleted.
func TestWithoutALeaderOnlyStaleReadsGoOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, ReadTimeout: 50 * time.Millisecond}}, node, nil)
		secret, _ := l.Token(t, `{"keys":{"":"write"},"cluster":"read"}`, 0)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		connect(false)
		s.Put("/kv/a", "y", "X-Konsul-Token", secret).Want(200) // the tokens are known to be new enough
		time.Sleep(10 * time.Second)                            // the maximum age of tokens
		s.Put("/kv/a", "z", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/kv/a", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/watch?key=a&from=1", "X-Konsul-Token", secret).Want(503, "no_leader")
		s.Get("/health", "X-Konsul-Token", secret).Want(200)
		s.Get("/cluster/status", "X-Konsul-Token", secret).Want(200)
		if a := s.Get("/kv/a?consistency=stale&raw", "X-Konsul-Token", secret).Want(200); string(a.Body) != "y" {
			t.Errorf("%s", a.Body)
		}
		s.Get("/kv/a?consistency=stale").Want(401, "unauthenticated")
		s.Do(http.MethodPut, "/kv/a?consistency=stale", "z", "X-Konsul-Token", secret).Want(503, "no_leader")
		connect(true)
		s.Get("/kv/a", "X-Konsul-Token", secret).Want(200)
	})
}

// A client must not take the silence of a node without a leader for the absence of changes.
func TestWaitingReadsEndWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, connect := cutOff(apitest.NewLocal(t))
		s := apitest.Start(t, apitest.Config{}, node, nil)
		watch := s.Watch("/watch?key=a")
		time.Sleep(4 * time.Second)
		connect(false)
		time.Sleep(8 * time.Second) // a long election
		connect(true)
		index := s.Put("/kv/a", "x").Want(200).Header.Get("X-Konsul-Index")
		if f := watch.Next(); f.Event != "put" {
			t.Fatalf("after an election: %+v", f)
		}

		blocking := "/kv/a?wait=20s&index=" + index
		time.Sleep(2 * time.Second)
		connect(false)
		begin := time.Now()
		s.Get(blocking).Want(503, "no_leader")
		if code := endOf(watch); code != "no_leader" || time.Since(begin) > 11*time.Second {
			t.Errorf("the watch ended with %q after %s", code, time.Since(begin))
		}
		s.Get("/watch?key=a&from="+index).Want(503, "no_leader")
		s.Get(blocking + "&consistency=stale").Want(200)
	})
}

// A read index takes a round trip to the leader, and one from the leader to a majority.
func TestADistantLeaderEndsNoWatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node := &apitest.Node{Node: l}
		node.ViewFunc = func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			if err := sleep.For(ctx, 1200*time.Millisecond); err != nil {
				return nil, raftstore.ReadInfo{}, err
			}
			return l.View(ctx, o)
		}
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
		secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
		watch := s.Watch("/watch?key=a", "X-Konsul-Token", secret)
		time.Sleep(20 * time.Second)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		if f := watch.Next(); f.Event != "put" {
			t.Errorf("%+v", f)
		}
	})
}

// slowBackups is a node whose backups last until the server has reviewed their tokens.
type slowBackups struct{ service.Node }

func (n slowBackups) Backup(ctx context.Context, w io.Writer, o raftstore.BackupOptions) (snapshot.Header, snapshot.Footer, error) {
	time.Sleep(time.Second)
	if err := ctx.Err(); err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	return n.Node.Backup(ctx, w, o)
}

func TestBackupsWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, err := backup.New(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true, Backups: backups.Config{Dir: dir}}}, slowBackups{node}, nil)
		secret, _ := l.Token(t, `{"data":"write"}`, 0)
		token := []string{"X-Konsul-Token", secret}
		connect(false)
		s.Get("/backups").Want(401, "unauthenticated")
		s.Get("/backups", token...).Want(200)
		s.Get("/snapshot?consistency=stale", token...).Want(200)
		s.Do(http.MethodPost, "/backup", `{"path":"a","stale":true}`, token...).Want(200)
		s.Do(http.MethodPost, "/backup", `{"path":"a","stale":true,"overwrite":true}`, token...).Want(503, "no_leader")
		s.Do(http.MethodPost, "/backup", "", token...).Want(503, "no_leader")
	})
}

func TestANodeTrustsItsTokensForTenSeconds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		node, connect := cutOff(l)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, node, nil)
		secret, _ := l.Token(t, keysWrite, 0)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		connect(false)
		time.Sleep(10*time.Second - 1)
		s.Put("/kv/a", "x", "X-Konsul-Token", secret).Want(200)
		time.Sleep(time.Nanosecond)
		s.Put("/kv/a", "y", "X-Konsul-Token", secret).Want(503, "no_leader")
	})
}

// A proxy on the node's machine connects from there for others.
func TestTheFirstTokenIsNotGivenThroughAProxy(t *testing.T) {
	t.Parallel()
	_, servers := startClusterWith(t, 1, apitest.Config{Service: service.Config{ACL: true}})
	for _, header := range []string{"Forwarded", "Via", "X-Real-IP", "X-Forwarded-For", "X-Forwarded-Host", "x-forwarded-proto"} {
		servers[0].Post("/acl/bootstrap", "", header, "a").Want(403, "forbidden")
	}
	conn, err := net.Dial("tcp", strings.TrimPrefix(servers[0].URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "POST /acl/bootstrap HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n")
	if response, err := io.ReadAll(conn); err != nil || !strings.Contains(string(response), " 403 ") {
		t.Errorf("like nginx: %s, %v", response, err)
	}
	servers[0].Post("/acl/bootstrap", "").Want(201)
}

func TestTheFirstTokenIsOnlyGivenOverLoopback(t *testing.T) {
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, apitest.NewLocal(t), nil)
	for _, c := range []struct {
		remote, local string
		want          int
	}{{"192.0.2.1", "127.0.0.1", 403}, {"127.0.0.1", "192.0.2.2", 403}, {"127.0.0.1", "127.0.0.1", 201}} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.local)})
		r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/acl/bootstrap", nil), httptest.NewRecorder()
		r.RemoteAddr = c.remote + ":1"
		s.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("from %s to %s: %d %s", c.remote, c.local, w.Code, w.Body)
		}
	}
}
