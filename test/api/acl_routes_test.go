package api_test

import (
	"maps"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

var routeCases = map[string]frontendtest.RouteCase{
	"GET /kv/{key}":      {"keys", "read", "", ""},
	"PUT /kv/{key}":      {"keys", "write", "", "x"},
	"POST /kv/{key}":     {"keys", "write", "", "x"},
	"DELETE /kv/{key}":   {"keys", "write", "", ""},
	"GET /kv":            {"keys", "list", "/kv?prefix=app/", ""},
	"DELETE /kv":         {"keys", "write", "/kv?prefix=app/x", ""},
	"POST /rollback":     {"keys", "write", "/rollback?prefix=app/x&to=1", ""},
	"POST /undo":         {"keys", "write", "/undo?index=2", `{"keys":["app/x"]}`},
	"GET /diff":          {"keys", "read", "/diff?prefix=app/&from=1", ""},
	"POST /apply":        {"keys", "read", "/apply?prefix=app/x/&dry_run", `{"items":{"app/x/k":""}}`},
	"POST /copy":         {"keys", "read", "/copy?source=app/x&destination=app/n&dry_run", ""},
	"POST /batch/set":    {"keys", "write", "", `{"items":{"app/x":"1"}}`},
	"POST /batch/get":    {"keys", "read", "", `{"keys":["app/x"]}`},
	"POST /add":          {"keys", "write", "/add?key=app/n&delta=1", ""},
	"POST /bulk":         {"keys", "read", "", `{"ops":[{"op":"get","key":"app/x"}]}`},
	"GET /changes":       {"keys", "read", "/changes?prefix=app/", ""},
	"POST /batch/delete": {"keys", "write", "", `{"keys":["app/x"]}`},
	"POST /txn":          {"keys", "write", "", `{"then":[{"op":"set","key":"app/x","value":"1"}]}`},
	// too new, so it does not begin
	"GET /watch":                          {"keys", "read", "/watch?key=app/x&from=999999", ""},
	"GET /export":                         {"keys", "read", "/export?prefix=app/", ""},
	"POST /import":                        {"data", "write", "", `{}`},
	"GET /services":                       {"services", "list", "", ""},
	"GET /services/{name}":                {"services", "read", "", ""},
	"PUT /services/{name}":                {"services", "write", "", `{"address":"a","port":1}`},
	"DELETE /services/{name}":             {"services", "write", "", ""},
	"PUT /services/{name}/heartbeat":      {"services", "write", "", ""},
	"GET /services/{name}/checks":         {"services", "read", "", ""},
	"PUT /services/{name}/checks/{check}": {"services", "write", "", `{"status":"passing"}`},
	"GET /checks":                         {"checks", "read", "", ""},
	"PUT /checks/{check}":                 {"checks", "write", "", `{"ttl":"1m"}`},
	"DELETE /checks/{check}":              {"checks", "write", "", ""},
	"PUT /checks/{check}/status":          {"checks", "write", "", `{"status":"passing"}`},
	"POST /sessions":                      {"sessions", "write", "", ""},
	"GET /sessions":                       {"sessions", "read", "", ""},
	"GET /sessions/{session}":             {"sessions", "read", "", ""},
	"DELETE /sessions/{session}":          {"sessions", "write", "", ""},
	"PUT /sessions/{session}/renew":       {"sessions", "write", "", ""},
	// without a key; see TestOnlyAnOperatorEndsLockDelays
	"DELETE /lock-delays":            {"sessions", "write", "", ""},
	"POST /backup":                   {"data", "write", "", ""},
	"GET /backups":                   {"data", "read", "", ""},
	"GET /restore":                   {"data", "read", "", ""},
	"POST /restore":                  {"data", "write", "", `{"path":"x"}`},
	"GET /snapshot":                  {"data", "read", "", ""},
	"PUT /snapshot":                  {"data", "write", "", "x"},
	"POST /admin/config":             {"cluster", "write", "", `{"persistence":{"enabled":true}}`},
	"POST /admin/sync":               {"cluster", "write", "", ""},
	"POST /admin/gc":                 {"cluster", "write", "", ""},
	"POST /admin/compact":            {"cluster", "write", "", ""},
	"GET /debug/pprof/{name}":        {"cluster", "write", "/debug/pprof/goroutine", ""},
	"GET /debug/config":              {"cluster", "write", "", ""},
	"GET /debug/log-level":           {"cluster", "write", "", ""},
	"PUT /debug/log-level":           {"cluster", "write", "", `{"level":"info"}`},
	"GET /cluster/status":            {"cluster", "read", "", ""},
	"GET /cluster/leader":            {"cluster", "read", "", ""},
	"GET /cluster/peers":             {"cluster", "read", "", ""},
	"GET /cluster/digest":            {"cluster", "read", "", ""},
	"POST /cluster/join":             {"cluster", "write", "", `{"node_id":"a"}`},
	"POST /cluster/bootstrap":        {"cluster", "write", "", `{}`},
	"DELETE /cluster/leave/{id}":     {"cluster", "write", "", ""},
	"POST /cluster/transfer":         {"cluster", "write", "", `{}`},
	"POST /cluster/snapshot":         {"cluster", "write", "", `{}`},
	"GET /acl/self":                  {"", "token", "", ""},
	"POST /acl/check":                {"", "token", "", `{"resource":"data","level":"read"}`},
	"GET /acl/policies":              {"acl", "read", "", ""},
	"GET /acl/policies/{name}":       {"acl", "read", "", ""},
	"PUT /acl/policies/{name}":       {"acl", "write", "", `{"rules":{}}`},
	"DELETE /acl/policies/{name}":    {"acl", "write", "", ""},
	"GET /acl/tokens":                {"acl", "read", "", ""},
	"POST /acl/tokens":               {"acl", "write", "", `{}`},
	"DELETE /acl/self":               {"", "token", "", ""},
	"POST /acl/login":                {},
	"GET /acl/login-rules":           {"acl", "read", "", ""},
	"GET /acl/login-rules/{name}":    {"acl", "read", "", ""},
	"PUT /acl/login-rules/{name}":    {"acl", "write", "", `{}`},
	"DELETE /acl/login-rules/{name}": {"acl", "write", "", ""},
	"PUT /acl/tokens/{id}":           {"acl", "write", "", ""},
	"GET /acl/tokens/{id}":           {"acl", "read", "", ""},
	"DELETE /acl/tokens/{id}":        {"acl", "write", "", ""},
	"POST /acl/tokens/{id}/rotate":   {"acl", "write", "", ""},
	"GET /health":                    {"cluster", "read", "", ""},
	"GET /metrics":                   {"cluster", "read", "", ""},
	"GET /":                          {},
	"GET /openapi.json":              {},
	"GET /health/live":               {},
	"GET /health/ready":              {},
	"POST /acl/bootstrap":            {},
	"POST /dns-query":                {},
	"GET /acl/rules":                 {},
}

func TestEveryRouteNeedsItsToken(t *testing.T) {
	t.Parallel()
	frontendtest.EveryRouteNeedsItsToken(t, apitest.Config{}, nativeRoutes(apitest.NewLocal(t)), routeCases)
}

func TestEveryRouteNeedsItsTokenOnAFollower(t *testing.T) {
	testkit.Long(t)
	cases := maps.Clone(routeCases)
	cases["GET /kv/{key}?index=1&wait=1ms"] = frontendtest.RouteCase{Resource: "keys", Level: "read"}
	frontendtest.EveryRouteNeedsItsTokenOnAFollower(t, apitest.Config{}, cases)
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
	public := apitest.Start(t,
		apitest.Config{Service: service.Config{ACL: true, Admin: admin.Config{MetricsPublic: true}}}, l, nil)
	public.Get("/metrics").Want(200)
	public.Get("/health").Want(200)
	public.Get("/cluster/status").Want(401, "unauthenticated")
}
