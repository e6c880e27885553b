package api_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// A real node with tokens: each write and each refusal is a line, reads are none, and no line has a
// value or a secret.
func TestAudit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		log := frontendtest.OpenAudit(path, true)
		_, servers := apitest.StartClusterWith(t, 1, apitest.Config{Service: service.Config{ACL: true, Audit: log}})
		t.Cleanup(log.Close)
		s := servers[0]
		const value = "geheim-4711"
		first := s.Post("/acl/bootstrap", "", "X-Request-Id", "bootstrap").Want(201)
		secret := first.String("secret")
		as := func(id string, more ...string) []string {
			return append([]string{
				"X-Request-Id", id, "Authorization", "Bearer " + secret, "Idempotency-Key", value + id,
			}, more...)
		}
		put := s.Put("/kv/app/x", value, as("put")...).Want(200)
		s.PutJSON("/kv/app/y", `{"value":"`+value+`"}`, as("put json")...).Want(200) // no valid id
		s.Post("/txn", `{"then":[{"op":"set","key":"app/\u0000","value":"`+value+
			`"},{"op":"get","key":"app/read"}],"else":[{"op":"delete","key":"app/else"}]}`, as("txn")...).Want(200)
		s.Post("/batch/set", `{"items":{"`+strings.Repeat("k", 900)+`":"`+value+`","`+strings.Repeat("l", 900)+`":"`+
			value+`"}}`, as("batch")...).Want(200)
		s.Post("/add?key=app/n&delta=1", "", as("add")...).Want(200)
		s.Delete("/kv?prefix=app/", as("prefix")...).Want(200)
		s.PutJSON("/services/web", `{"address":"`+value+`","port":1,"meta":{"password":"`+value+`"}}`,
			as("service")...).Want(200)
		session := s.Post("/sessions", "", as("session")...).Want(201).String("id")
		s.Do("PUT", "/sessions/"+session+"/renew", "", as("renew")...).Want(200)
		made := s.Post("/acl/tokens", `{"id":"ci","policies":["read-only"]}`, "X-Request-Id", "token", "X-Konsul-Token",
			secret).Want(201).String("secret")
		document := `{"kv":{"app/i":"` + value + `"},"services":{"api":{"address":"` + value + `","port":1}}}`
		s.Post("/import?dry_run=true", document, "X-Request-Id", "dry", "X-Konsul-Token", secret).Want(200)
		s.Post("/import", document, "X-Request-Id", "import", "X-Konsul-Token", secret).Want(200)
		s.Get("/kv/app/x", as("read")...).Want(404)
		s.Post("/batch/get", `{"keys":["a"]}`, as("read batch")...).Want(200)
		s.Put("/kv/app/%ff", value, "X-Request-Id", "forbidden", "X-Konsul-Token", made).Want(403)
		s.Get("/services/web", "X-Request-Id", "unknown", "X-Konsul-Token", value).Want(401)
		s.Get("/kv?prefix=app/", "X-Request-Id", "none").Want(401)

		lines, text := frontendtest.AuditLines(t, path, 17)
		for _, hidden := range []string{value, secret, made} {
			if strings.Contains(text, hidden) {
				t.Errorf("the audit log has %q:\n%s", hidden, text)
			}
		}
		if len(lines) != 16 || strings.Contains(text, `read"`) {
			t.Errorf("%d lines:\n%s", len(lines), text)
		}
		management := first.String("id")
		for id, want := range map[string]frontendtest.AuditLine{
			"bootstrap": {Method: "POST", Route: "/acl/bootstrap", What: []string{management}, Status: 201},
			"put": {
				Method: "PUT",
				Route:  "/kv/{key}",
				What:   []string{"app/x"},
				Status: 200,
				Token:  management,
				Index:  put.Uint("modify_index"),
			},
			"txn": {Method: "POST", Route: "/txn", What: []string{"app/\x00"}, Status: 200, Token: management},
			"batch": {
				Method:  "POST",
				Route:   "/batch/set",
				What:    []string{strings.Repeat("k", 900)},
				Omitted: 1,
				Status:  200,
				Token:   management,
			},
			"add":    {Method: "POST", Route: "/add", What: []string{"app/n"}, Status: 200, Token: management},
			"prefix": {Method: "DELETE", Route: "/kv", What: []string{"app/"}, Status: 200, Token: management},
			"service": {
				Method: "PUT",
				Route:  "/services/{name}",
				What:   []string{"web"},
				Status: 200,
				Token:  management,
			},
			"session": {Method: "POST", Route: "/sessions", What: []string{session}, Status: 201, Token: management},
			"renew": {
				Method: "PUT",
				Route:  "/sessions/{session}/renew",
				What:   []string{session},
				Status: 200,
				Token:  management,
			},
			"token": {Method: "POST", Route: "/acl/tokens", What: []string{"ci"}, Status: 201, Token: management},
			"dry":   {Method: "POST", Route: "/import", Status: 200, Token: management},
			"import": {
				Method: "POST",
				Route:  "/import",
				What:   []string{"api", "app/i"},
				Status: 200,
				Token:  management,
			},
			"forbidden": {
				Method: "PUT",
				Route:  "/kv/{key}",
				What:   []string{"base64:YXBwL/8="},
				Status: 403,
				Token:  "ci",
			},
			"unknown": {Method: "GET", Route: "/services/{name}", What: []string{"web"}, Status: 401},
			"none":    {Method: "GET", Route: "/kv", What: []string{"app/"}, Status: 401},
		} {
			got := lines[id]
			if got.Time == "" || got.Client != "127.0.0.1" || got.Method != want.Method || got.Route != want.Route ||
				got.Status != want.Status ||
				got.Token != want.Token || got.Omitted != want.Omitted ||
				strings.Join(got.What, "|") != strings.Join(want.What, "|") ||
				(want.Index > 0 && got.Index != want.Index) {
				t.Errorf("%s: %+v, want %+v", id, got, want)
			}
		}
	})
}

// While a required log cannot be written, writes are refused and reads are served. A log that is
// not required stops nothing.
func TestWritesNeedARequiredAuditLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.Symlink("/dev/full", path); err != nil {
		t.Fatal(err)
	}
	for _, required := range []bool{true, false} {
		log := frontendtest.OpenAudit(path, required)
		t.Cleanup(log.Close)
		s := apitest.Start(t, apitest.Config{
			Service: service.Config{Audit: log, Admin: admin.Config{Trouble: log.Trouble}},
		}, apitest.NewLocal(t), nil)
		s.Put("/kv/a", "x")
		testkit.Until(t, "the error of the full disk", func() bool { return log.Trouble() != nil })
		a := s.Get("/health").Want(200)
		if a.String("status") != "degraded" || !strings.Contains(a.String("reason"), syscall.ENOSPC.Error()) {
			t.Errorf("health: %s", a.Body)
		}
		s.Get("/kv/a").Want(200)
		if !required {
			s.Put("/kv/a", "y").Want(200)
			continue
		}
		if a := s.Put("/kv/a", "y").Want(503, "audit_failed"); a.Header.Get("Retry-After") == "" {
			t.Error("no Retry-After")
		}
	}
}

func TestPaddingKeepsNoChangeOutOfTheAuditLog(t *testing.T) {
	frontendtest.PaddingKeepsNoChangeOutOfTheAuditLog(t, []frontendtest.Padded{
		{
			Method: "POST",
			Target: "/txn",
			Body: `{"compare":[{"key":"a","target":"exists","op":"=","value":true}],` +
				`"then":[{"op":"delete","key":"PAD"}],"else":[{"op":"set","key":"goal","value":""}]}`,
			Want: `"what":\["goal"\],"branch":"else"`,
		},
		{
			Method: "POST",
			Target: "/txn",
			Body:   `{"then":[{"op":"delete","key":"PAD"},{"op":"set","key":"goal","value":""}]}`,
			Want:   `"proposed":\["p+","goal"\]`,
		},
		{Method: "POST", Target: "/batch/delete", Body: `{"keys":["PAD","goal"]}`, Want: `"goal"`},
		{
			Method: "POST",
			Target: "/bulk",
			Body:   `{"ops":[{"op":"delete","key":"a"},{"op":"delete","key":"PADPADgoal"}]}`,
			Want:   `pgoal"`,
		},
		{Method: "PUT", Target: "/kv/PADPADgoal", Want: `pgoal"`},
		{Method: "POST", Target: "/import", Body: `{"kv":{"PAD":"","goal":""}}`, Want: `"goal"`},
		{Method: "POST", Target: "/rollback?to=1&all=true", Want: `"goal"`},
		{Method: "POST", Target: "/apply?prefix=a/", Body: `{"items":{"a/PAD":"","a/z":""}}`, Want: `"a/z"`},
	})
}

func TestARefusedWatchIsAudited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		log := frontendtest.OpenAudit(path, false)
		t.Cleanup(log.Close)
		l := apitest.NewLocal(t)
		large, largeID := l.Token(t, `{"keys":{"":"read"}}`, 0)
		s := apitest.Start(t,
			apitest.Config{Service: service.Config{ACL: true, Audit: log}, HTTP: api.Config{MaxWaiting: 1}}, l, nil)
		s.Watch("/watch?key=a", "X-Konsul-Token", large)
		s.Get("/watch?key=a", "X-Konsul-Token", large, "X-Request-Id", "newest").Want(429)

		lines, _ := frontendtest.AuditLines(t, path, 1)
		require.Equal(t, 429, lines["newest"].Status)
		require.Equal(t, largeID, lines["newest"].Token)
	})
}

func TestEachBulkOperationHasTheLineOfItsRoute(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	log := frontendtest.OpenAudit(path, true)
	t.Cleanup(log.Close)
	s := apitest.StartMember(t, service.Config{ACL: true, Audit: log})
	secret, id := s.Node.Token(t, `{"keys":{"a":"write","b":"write"}}`, 0)
	s.Post("/bulk", `{"ops":[{"op":"get","key":"a"},{"op":"get","key":"c"}]}`, "X-Konsul-Token", secret).Want(200)
	s.Post("/bulk", `{"ops":[{"op":"set","key":"a","value":""},{"op":"delete","key":"b"},`+
		`{"op":"add","key":"c","delta":1}]}`, "X-Konsul-Token", secret).Want(200)
	s.Post("/bulk", bulkOf(txnOp(setOp("a")+","+setOp("b"))), "X-Konsul-Token", secret).Want(200)
	_, text := frontendtest.AuditLines(t, path, 5)
	require.Equal(t, 5, strings.Count(text, `"token":"`+id), text)
	require.Contains(t, text, `"POST","route":"/txn","what":["a","b"],"status":200,"index":`)
	require.Contains(t, text, `"GET","route":"/kv/{key}","what":["c"],"status":403`)
	require.Contains(t, text, `"PUT","route":"/kv/{key}","what":["a"],"status":200,"index":`)
	require.Contains(t, text, `"DELETE","route":"/kv/{key}","what":["b"],"status":200,"index":`)
	require.Contains(t, text, `"POST","route":"/add","what":["c"],"status":403`)
}
