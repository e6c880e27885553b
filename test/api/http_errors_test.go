package api_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
)

// A rule such as "this request has no body" reads as the opposite of what the caller has sent.
func TestARefusalSaysWhatToRemove(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	index := s.Put("/kv/a", "1").Want(200).Index()
	session := s.Post("/sessions", `{"ttl":"1h"}`).String("id")
	refused := func(want string, a *apitest.Response) {
		t.Helper()
		if text := a.Want(400, "bad_request").String("error"); !strings.Contains(text, want) {
			t.Errorf("the error %q lacks %q", text, want)
		}
	}
	for _, c := range []struct{ method, target, body string }{
		{"POST", fmt.Sprint("/undo?index=", index), ""},
		{"POST", fmt.Sprint("/rollback?all=true&to=", index), ""},
		{"POST", "/apply?prefix=a/", `{"items":{"a/b":"1"}}`},
		{"POST", "/import", `{"kv":{}}`},
		{"POST", "/bulk", `{"ops":[{"op":"delete","key":"a"}]}`},
		{"POST", "/acl/bootstrap", ""},
		{"PUT", "/kv/a?wait=1s&acquire=" + session, ""},
		{"DELETE", "/lock-delays?key=a", ""},
	} {
		refused("remove the Idempotency-Key header", s.Do(c.method, c.target, c.body, "Idempotency-Key", "k"))
	}
	refused("remove the body", s.Post("/add?key=a&delta=1", "1"))
	refused("remove cas", s.Put("/kv/a?cas=1&wait=1s&acquire="+session, ""))
	refused("remove the parameter index", s.Get("/export?index=1"))
	refused("remove value, flags and ttl", s.Put("/kv/a?keep_value=true&acquire="+session, "1"))
}

// TestErrorTable checks the table of docs/http-api.md: for each error of the node the
// response that a client gets, for writes and reads.
func TestErrorTable(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	for _, c := range []struct {
		err    error
		status int
		code   string
		retry  bool
	}{
		{raftstore.ErrNoLeader, 503, "no_leader", true},
		{raftstore.ErrNotLeader, 503, "no_leader", true},
		{raftstore.ErrNotReady, 503, "not_ready", true},
		{raftstore.ErrNotMember, 503, "not_ready", true},
		{raftstore.ErrRemoved, 503, "not_ready", true},
		{raftstore.ErrShuttingDown, 503, "shutting_down", true},
		{mvcc.ErrClosed, 503, "shutting_down", true},
		{mvcc.ErrSuperseded, 503, "not_ready", true},
		{raftstore.ErrDiskFull, 503, "disk_full", true},
		{fmt.Errorf("saving: %w", syscall.ENOSPC), 503, "disk_full", true},
		{fmt.Errorf("saving: %w", syscall.EMFILE), 503, "not_ready", true},
		{raftstore.ErrOverloaded, 429, "overloaded", true},
		{raftstore.ErrOutcomeUnknown, 504, "outcome_unknown", false},
		{fmt.Errorf("%w: %w", raftstore.ErrNoLeader, raftstore.ErrOutcomeUnknown), 504, "outcome_unknown", false},
		{errors.Join(&mvcc.CompactedError{Oldest: 7}, raftstore.ErrOutcomeUnknown), 504, "outcome_unknown", false},
		{errors.Join(apierror.ErrDraining, raftstore.ErrOutcomeUnknown), 504, "outcome_unknown", false},
		{raftstore.ErrWrongCluster, 409, "wrong_cluster", false},
		{&command.LimitError{What: "entry bytes", Limit: 1 << 20, Got: 1<<20 + 1}, 413, "too_large", false},
		{&command.InvalidError{Field: "key", Problem: "is empty"}, 400, "bad_request", false},
		{&mvcc.CompactedError{Oldest: 7}, 410, "compacted", false},
		{&mvcc.FutureIndexError{Newest: 7}, 400, "bad_request", false},
		{errors.New("a bug with details"), 500, "internal", false},
	} {
		wrapped := fmt.Errorf("doing it: %w", c.err)
		node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) { return nil, wrapped }
		node.ViewFunc = func(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			return nil, raftstore.ReadInfo{}, wrapped
		}
		for _, a := range []*apitest.Response{
			s.Put("/kv/a", "x"), s.Delete("/kv/a"), s.Get("/kv/a"), s.Get("/kv"), s.Delete("/kv?all=true"),
			s.Post("/batch/set", `{"items":{"a":"x"}}`), s.Post("/batch/get", `{"keys":["a"]}`),
			s.Post("/txn", `{"then":[{"op":"get","key":"a"}]}`),
		} {
			a.Want(c.status, c.code)
			if got := a.Header.Get("Retry-After") != ""; got != c.retry {
				t.Errorf("%v: Retry-After %q", c.err, a.Header.Get("Retry-After"))
			}
			got := strings.Contains(string(a.Body), `"removed":true`)
			if got != errors.Is(c.err, raftstore.ErrRemoved) {
				t.Errorf("%v: the field removed is wrong in %s", c.err, a.Body)
			}
			if strings.Contains(string(a.Body), "a bug with details") {
				t.Errorf("details of a bug went out: %s", a.Body)
			}
		}
	}
}

// TestWriteTimeout: the outcome of a write that may have been proposed is unknown, whatever ended
// it.
func TestWriteTimeout(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{Service: service.Config{WriteTimeout: 1, ReadTimeout: 1}}, node, nil)
	node.ApplyFunc = func(ctx context.Context, _ raftstore.Proposal) (*command.Result, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.Put("/kv/a", "x").Want(504, "outcome_unknown")
	node.ViewFunc = func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		if !o.Deadline.IsZero() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, o.Deadline)
			defer cancel()
		}
		<-ctx.Done()
		return nil, raftstore.ReadInfo{}, ctx.Err()
	}
	s.Get("/kv/a").Want(503, "not_ready")
}

func TestPanicsGetAResponse(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) { panic("a bug") }
	s.Put("/kv/a", "x").Want(500, "internal")
	m := string(s.Get("/metrics").Want(200).Body)
	const counted = `konsul_http_request_duration_seconds_count{method="PUT",route="/kv/{key}",status="500"} 1`
	if !strings.Contains(m, counted) {
		t.Fatal("the panic is not counted")
	}
	s.Get("/kv/a").Want(404)
}

func TestRoutes(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, target := range []string{
		"/kv2", "/service", "/session", "/backup2", "/exports",
		"/health/", "/cluster", "/cluster/leave/", "/batch", "/txn/", "/cluster%2Fstatus",
	} {
		s.Get(target).Want(404, "not_found")
	}
	for target, allow := range map[string]string{
		"/kv":              "GET, HEAD, DELETE",
		"/batch/set":       "POST",
		"/txn":             "POST",
		"/watch":           "GET",
		"/health":          "GET, HEAD",
		"/cluster/leave/x": "DELETE",
		"/kv/a":            "GET, HEAD, PUT, POST, DELETE",
	} {
		for _, method := range []string{http.MethodPatch, http.MethodOptions, "BREW"} {
			if a := s.Do(method, target, "").Want(405, "method_not_allowed"); a.Header.Get("Allow") != allow {
				t.Errorf("%s %s: Allow %q", method, target, a.Header.Get("Allow"))
			}
		}
	}
	s.Put("/kv", "x").Want(405)
	s.Get("/txn").Want(405)
}

// A web page must not be able to write to a node that the browser can reach.
func TestCrossOriginWritesAreRefused(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, method := range []string{http.MethodPut, http.MethodPost, http.MethodDelete} {
		s.Do(method, "/kv/a", "x", "Sec-Fetch-Site", "cross-site").Want(403, "forbidden")
		s.Do(method, "/kv/a", "x", "Origin", "https://elsewhere.example").Want(403, "forbidden")
	}
	s.Get("/kv/a").Want(404)
	s.Put("/kv/a", "x", "Sec-Fetch-Site", "same-origin").Want(200)
	s.Get("/kv/a", "Origin", "https://elsewhere.example").Want(200)
}

func TestContentTypes(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for target, body := range map[string]string{
		"/txn":              `{"then":[{"op":"get","key":"a"}]}`,
		"/batch/set":        `{"items":{"a":"x"}}`,
		"/batch/get":        `{"keys":["a"]}`,
		"/batch/delete":     `{"keys":["a"]}`,
		"/cluster/transfer": `{}`,
		"/cluster/join":     `{}`,
	} {
		for _, ct := range []string{"text/plain", "application/json2", ";"} {
			s.Do(http.MethodPost, target, body, "Content-Type", ct).Want(415, "unsupported_media_type")
		}
		for _, ct := range []string{"Application/JSON; charset=utf-8", "application/x-www-form-urlencoded"} {
			s.Do(http.MethodPost, target, body, "Content-Type", ct).Want(200)
		}
	}
	s.Put("/kv/a", "x", "Content-Encoding", "gzip").Want(415, "unsupported_media_type")
	s.Do(http.MethodPut, "/kv/form", "a=b", "Content-Type", "application/x-www-form-urlencoded").Want(200)
	if a := s.Get("/kv/form?raw"); string(a.Body) != "a=b" {
		t.Fatalf("%q", a.Body)
	}
}

func TestUnknownParameters(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, target := range []string{
		"/kv/a?tll=10s", "/kv/a?tag=a&tag=b", "/kv/a?csa=0", "/kv/a?cas=0&cas=0", "/kv/a?cas=", "/kv/a?flags=x",
		"/kv/a?%zz=1",
	} {
		s.Put(target, "x").Want(400, "bad_request")
	}
	s.Delete("/kv/a?raw=true").Want(400, "bad_request")
	s.Get("/kv/a?raw=maybe").Want(400, "bad_request")
	s.Get("/kv/a").Want(404)
}

// A handler that omitted Query.Done would also take a malformed parameter for a missing one.
func TestEachRouteChecksItsParameters(t *testing.T) {
	t.Parallel()
	s, node := apitest.StartLocal(t)
	lenient := []string{"/", "/health/live", "/health/ready", "/metrics", "/openapi.json"}
	for _, route := range nativeRoutes(node) {
		if slices.Contains(lenient, route.Pattern) || strings.HasPrefix(route.Pattern, "/acl/") { // it needs tokens
			continue
		}
		path := strings.NewReplacer("{", "", "}", "").Replace(route.Pattern)
		s.Do(route.Method, path+"?unknown=1&key=a&delta=1", "").Want(400, "bad_request")
	}
}

// TestAFullShareOfIdempotencyResultsIsOverload: a client whose keys cannot be remembered is
// refused.
func TestAFullShareOfIdempotencyResultsIsOverload(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
		return &command.Result{Code: command.Result_IDEMPOTENCY_FULL, Index: 7}, nil
	}
	s := apitest.Start(t, apitest.Config{}, node, nil)
	if a := s.Put("/kv/a", "x", "Idempotency-Key", "k").Want(429, "overloaded"); a.Header.Get("Retry-After") == "" {
		t.Fatal("no Retry-After")
	}
}

// TestTooManyRequests: requests over the limit are refused at once, and health checks still work.
func TestTooManyRequests(t *testing.T) {
	t.Parallel()
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxInFlight: 1}}, node, nil)
	entered, leave := make(chan struct{}), make(chan struct{})
	node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
		close(entered)
		<-leave
		return nil, raftstore.ErrNoLeader
	}
	done := make(chan *apitest.Response)
	go func() { done <- s.Put("/kv/a", "x") }()
	<-entered
	if a := s.Get("/kv/a").Want(429, "overloaded"); a.Header.Get("Retry-After") == "" {
		t.Fatal("no Retry-After")
	}
	s.Get("/health").Want(200)
	s.Get("/metrics").Want(200)
	close(leave)
	(<-done).Want(503)
	s.Get("/kv/a").Want(404)
}

// TestBodiesCutShort: nothing is stored if a body is shorter than announced.
func TestBodiesCutShort(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	before := l.DB.Published()
	req := s.Request(http.MethodPut, "/kv/a", strings.NewReader("short"))
	req.ContentLength = 100
	if resp, err := s.HTTP.Client().Do(req); err == nil {
		resp.Body.Close()
		t.Fatalf("got status %d", resp.StatusCode)
	}
	s.Get("/kv/a").Want(404)
	if l.DB.Published() != before {
		t.Fatal("something was applied")
	}
}

// An error names the invalid field as the request did.
func TestBadServicesNameTheField(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for field, says := range map[string]string{
		`"ttl":30`: `malformed JSON: "ttl": ` +
			`must be a duration with a unit, in quotes, such as "30s"`,
		`"ttl":"-1s"`: `malformed JSON: "ttl": ` +
			`must be a duration such as 30s, and must not be negative`,
		`"port":"80"`: `malformed JSON: "port" has the wrong type: ` +
			`it must be a whole number`,
		`"port":-1`:          "port must be a whole number from 0 to 65535",
		`"port":65536`:       "port must be a whole number from 0 to 65535",
		`"id":5`:             `malformed JSON: "id" has the wrong type: it must be a string`,
		`"tags":"a"`:         `malformed JSON: "tags" has the wrong type: it must be an array`,
		`"tags":["a",1]`:     `malformed JSON: "tags.1" has the wrong type: it must be a string`,
		`"tags":["a",""]`:    "tags[1] is empty",
		`"meta":{"a":{}}`:    `malformed JSON: "meta.a" has the wrong type: it must be a string`,
		`"prot":80`:          `malformed JSON: unknown field "prot"`,
		`"checks":[{"x":1}]`: `malformed JSON: unknown field "checks.0.x"`,
		`"checks":[{"http":5}]`: `malformed JSON: "checks.0.http" has the wrong type: ` +
			`it must be a string`,
		`"checks":[{"http":"h"}]`: "checks[0].http must be a URL that begins with http:// or https:// " +
			"and has a host",
		`"checks":[{"tcp":"h"}]`: "checks[0].tcp must be host:port, the port from 1 to 65535",
		`"checks":[{"tcp":""}]`: `checks[0].ttl, http, tcp, grpc or passive: ` +
			`set exactly one of them, to a value that is not empty`,
		`"checks":[{"tcp":"h:1","interval":10}]`: `malformed JSON: "checks.0.interval": ` +
			`must be a duration with a unit, in quotes, such as "30s"`,
	} {
		body := `{"address":"h",` + field + `,"port":1}`
		if strings.HasPrefix(field, `"port"`) {
			body = `{"address":"h",` + field + `}`
		}
		if got := s.PutJSON("/services/web", body).Want(400, "bad_request").String("error"); got != says {
			t.Errorf("%s: %s", field, got)
		}
	}
	got := s.Get("/watch?service=a&key=a").Want(400, "bad_request").String("error")
	if got != "exactly one of the parameters key, prefix, service and services is required" {
		t.Error(got)
	}
}
