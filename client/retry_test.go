package client_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const putOK = `{"modify_index":9,"create_index":9}`

// TestWhatIsSentAgain checks how often a request is sent if the first response is a failure and the
// second a success.
func TestWhatIsSentAgain(t *testing.T) {
	put := func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "k", []byte("v")); return err }
	keyed := func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, "k", []byte("v"), client.IdempotencyKey("once"))
		return err
	}
	get := func(ctx context.Context, c *client.Client) error { _, err := c.Get(ctx, "k"); return err }
	renewal := func(ctx context.Context, c *client.Client) error { return c.RenewSession(ctx, "s") }
	heartbeat := func(ctx context.Context, c *client.Client) error { return c.Heartbeat(ctx, "web", "") }
	update := func(ctx context.Context, c *client.Client) error {
		return c.UpdateCheck(ctx, "web", "", "ttl", client.Passing, "")
	}
	transfer := func(ctx context.Context, c *client.Client) error {
		_, err := c.Cluster().Transfer(ctx, "")
		return err
	}
	for name, tc := range map[string]struct {
		call  func(context.Context, *client.Client) error
		first respondFunc
		times int
		is    error // of the result, nil = success
	}{
		"put, overloaded":            {put, failure(429, "overloaded"), 2, nil},
		"put, no leader":             {put, failure(503, "no_leader"), 2, nil},
		"put, not ready":             {put, failure(503, "not_ready"), 2, nil},
		"put, shutting down":         {put, failure(503, "shutting_down"), 2, nil},
		"put, disk full":             {put, failure(503, "disk_full"), 2, nil},
		"put, outcome unknown":       {put, failure(504, "outcome_unknown"), 1, client.ErrOutcomeUnknown},
		"put, connection lost":       {put, hangUp, 1, client.ErrOutcomeUnknown},
		"put, internal error":        {put, failure(500, "internal"), 1, client.ErrOutcomeUnknown},
		"put, a proxy's 503":         {put, says(503, "<html>"), 1, client.ErrOutcomeUnknown},
		"put, a proxy's 502":         {put, says(502, "<html>"), 1, client.ErrOutcomeUnknown},
		"put, half a response":       {put, half, 1, client.ErrOutcomeUnknown},
		"put, a response of garbage": {put, says(200, "<html>"), 1, client.ErrOutcomeUnknown},
		"put, conflict":              {put, failure(409, "cas_conflict"), 1, client.ErrCASConflict},
		"put, exists":                {put, failure(409, "exists"), 1, client.ErrCASConflict},
		"put, too large":             {put, failure(413, "too_large"), 1, client.ErrTooLarge},
		"put, redirected":            {put, redirect, 1, errAny},
		"keyed put, unknown":         {keyed, failure(504, "outcome_unknown"), 2, nil},
		"keyed put, lost":            {keyed, hangUp, 2, nil},
		"keyed put, internal error":  {keyed, failure(500, "internal"), 2, nil},
		"keyed put, conflict":        {keyed, failure(409, "cas_conflict"), 1, client.ErrCASConflict},
		"get, connection lost":       {get, hangUp, 2, nil},
		"get, half a response":       {get, half, 2, nil},
		"get, no leader":             {get, failure(503, "no_leader"), 2, nil},
		"get, internal error":        {get, failure(500, "internal"), 2, nil},
		"get, not found":             {get, failure(404, "key_not_found"), 1, client.ErrNotFound},
		"get, compacted":             {get, failure(410, "compacted"), 1, client.ErrCompacted},
		"get, forbidden":             {get, failure(403, "forbidden"), 1, client.ErrForbidden},
		"renewal, lost":              {renewal, hangUp, 2, nil},
		"renewal, outcome unknown":   {renewal, failure(504, "outcome_unknown"), 2, nil},
		"renewal, expired":           {renewal, failure(404, "session_not_found"), 1, client.ErrSessionNotFound},
		"heartbeat, lost":            {heartbeat, hangUp, 2, nil},
		"heartbeat, a proxy's 502":   {heartbeat, says(502, "<html>"), 2, nil},
		"update of a check, lost":    {update, hangUp, 1, client.ErrOutcomeUnknown},
		"transfer, lost":             {transfer, hangUp, 1, client.ErrOutcomeUnknown},
		"transfer, not formed":       {transfer, failure(503, "not_formed"), 2, nil},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			d := newDouble(t, script(tc.first, says(200, putOK)))
			err := tc.call(testkit.Context(t), to(t, d))
			if n := len(d.requests()); n != tc.times {
				t.Errorf("arrived %d times, want %d", n, tc.times)
			}
			switch {
			case tc.is == nil && err != nil, errors.Is(tc.is, errAny) && err == nil:
				t.Errorf("error %v", err)
			case tc.is != nil && !errors.Is(tc.is, errAny) && !errors.Is(err, tc.is):
				t.Errorf("error %v, want %v", err, tc.is)
			case errors.Is(err, client.ErrOutcomeUnknown) && errors.Is(err, client.ErrNotApplied):
				t.Errorf("%v is unknown and not applied at the same time", err)
			}
		})
	}
}

var errAny = errors.New("any error")

func half(w http.ResponseWriter, _ *http.Request, _ int) {
	w.Header().Set("Content-Length", "100")
	w.Write([]byte(`{"modify_index":`))
}

func redirect(w http.ResponseWriter, r *http.Request, _ int) {
	http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
}

// TestAutomaticKeys checks that all attempts of a write have the same key, that the next write has
// another one, and that requests for which the server accepts no key have none.
func TestAutomaticKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
			if n == 0 {
				hangUp(w, r, n)
				return
			}
			reply(w, 200, putOK)
		})
		c := newClient(t, client.Config{Addresses: []string{d.URL}, AutoIdempotency: true})
		ctx := testkit.Context(t)
		for range 2 {
			if _, err := c.Put(ctx, "k", nil); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := c.Cluster().Snapshot(ctx); err != nil {
			t.Fatal(err)
		}
		var keys []string
		for _, r := range d.requests() {
			keys = append(keys, r.Header.Get("Idempotency-Key"))
		}
		if len(keys) != 4 || keys[0] == "" || keys[0] != keys[1] || keys[2] == "" || keys[2] == keys[1] ||
			keys[3] != "" {
			t.Errorf("keys %q", keys)
		}
	})
}

// TestUnknownStaysUnknown checks that the outcome stays unknown if a later attempt is refused.
func TestUnknownStaysUnknown(t *testing.T) {
	for code, status := range map[string]int{"no_leader": 503, "unauthenticated": 401, "too_large": 413} {
		bubble.Run(t, code, func(t *testing.T) {
			d := newDouble(t, script(hangUp, failure(status, code)))
			c := newClient(t, client.Config{Addresses: []string{d.URL}, RetryTimeout: 300 * time.Millisecond})
			_, err := c.Put(testkit.Context(t), "k", nil, client.IdempotencyKey("once"))
			if len(d.requests()) < 2 {
				t.Fatalf("sent %d times", len(d.requests()))
			}
			if !client.IsUnknownOutcome(err) || client.IsNotApplied(err) {
				t.Errorf("a refusal hides the unknown outcome: %v", err)
			}
			if !strings.Contains(err.Error(), "it is "+code) {
				t.Errorf("%q does not say what came last", err)
			}
		})
	}
}

// net/http itself repeats a write with an idempotency key if a reused connection breaks.
func TestUnknownStaysUnknownOnAReusedConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(says(200, putOK), hangUp, failure(503, "no_leader")))
		c := newClient(t, client.Config{Addresses: []string{d.URL}, RetryTimeout: 300 * time.Millisecond})
		if _, err := c.Put(testkit.Context(t), "k", nil); err != nil {
			t.Fatal(err)
		}
		_, err := c.Put(testkit.Context(t), "k", nil, client.IdempotencyKey("once"))
		if !client.IsUnknownOutcome(err) || client.IsNotApplied(err) {
			t.Errorf("a refusal hides the unknown outcome: %v", err)
		}
	})
}

// A host agent must not pass on the refusal of a later attempt.
func TestAForwardedUnknownStaysUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(hangUp, failure(429, "overloaded")))
		c, err := apicall.New(apicall.Config{
			Addresses:    []string{d.URL},
			HTTPClient:   d.Client(),
			RetryTimeout: time.Second,
		})
		if err != nil {
			t.Fatal(err)
		}
		write := apicall.Forwarded{
			Method: http.MethodPut,
			URL:    &url.URL{Path: "/kv/k"},
			Header: http.Header{"Idempotency-Key": {"once"}},
		}
		resp, err := c.Forward(testkit.Context(t), write)
		if err == nil {
			resp.Body.Close()
			t.Fatalf("a refusal hides the unknown outcome: %s", resp.Status)
		}
		if len(d.requests()) < 2 || !client.IsUnknownOutcome(err) {
			t.Errorf("sent %d times: %v", len(d.requests()), err)
		}
	})
}

// A proxy may add Retry-After to any failure, also after the node has applied the write.
func TestForwardRepeatsAWriteOnlyIfANodeRefusedIt(t *testing.T) {
	for name, test := range map[string]struct {
		method           string
		status           int
		consulCode, body string
		requests         int
	}{
		"no leader":           {"PUT", 503, "", `{"code":"no_leader"}`, 2},
		"no leader below /v1": {"PUT", 500, "no_leader", "No cluster leader", 2},
		"no audit log":        {"PUT", 503, "", `{"code":"audit_failed"}`, 2},
		"an unknown outcome":  {"PUT", 504, "", `{"code":"outcome_unknown"}`, 1},
		"half an undo":        {"POST", 503, "", `{"code":"no_leader","kv":1}`, 1},
		"half an import":      {"POST", 503, "", `{"code":"disk_full","kv":0,"services":1}`, 1},
		"a proxy's page":      {"PUT", 503, "", "upstream reset", 1},
		"a proxy's own code":  {"PUT", 502, "", `{"code":"upstream"}`, 1},
		"a read":              {"HEAD", 503, "", "", 2},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			fail := func(w http.ResponseWriter, _ *http.Request, _ int) {
				w.Header().Set("Retry-After", "1")
				w.Header().Set(wire.ErrorCodeHeader, test.consulCode)
				reply(w, test.status, test.body)
			}
			d := newDouble(t, script(fail, says(200, putOK)))
			c, err := apicall.New(apicall.Config{
				Addresses:    []string{d.URL},
				HTTPClient:   d.Client(),
				RetryTimeout: time.Minute,
			})
			if err != nil {
				t.Fatal(err)
			}
			request := apicall.Forwarded{
				Method: test.method,
				URL:    &url.URL{Path: "/kv/k"},
				Header: http.Header{},
				Read:   test.method == "HEAD",
			}
			resp, err := c.Forward(testkit.Context(t), request)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got := len(d.requests()); got != test.requests {
				t.Errorf("sent %d times, want %d", got, test.requests)
			}
		})
	}
}

func TestFailOverSticksToAWorkingAddress(t *testing.T) {
	good := newDouble(t, says(200, putOK))
	c := newClient(t, client.Config{Addresses: []string{testkit.Addr(t), testkit.Addr(t), good.URL}})
	for range 3 {
		if _, err := c.Put(testkit.Context(t), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(good.requests()); n != 3 {
		t.Errorf("%d requests", n)
	}
	stuck, err := c.Cluster().Node(good.URL)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stuck.Cluster().Status(testkit.Context(t)); err != nil {
		t.Error(err)
	}
}

// TestFailOverLeavesANodeThatLostAResponse checks that a write without a response is not repeated,
// and that the next one goes to another node.
func TestFailOverLeavesANodeThatLostAResponse(t *testing.T) {
	bad, good := newDouble(t, hangUp), newDouble(t, says(200, putOK))
	c := to(t, bad, good)
	if _, err := c.Put(testkit.Context(t), "k", nil); !client.IsUnknownOutcome(err) {
		t.Fatalf("error %v", err)
	}
	if _, err := c.Put(testkit.Context(t), "k", nil); err != nil {
		t.Fatal(err)
	}
	if len(bad.requests()) != 1 || len(good.requests()) != 1 {
		t.Errorf("%d and %d requests", len(bad.requests()), len(good.requests()))
	}
}

func TestFailOverDoesNotSpreadOverload(t *testing.T) {
	first, second := newDouble(t, script(failure(429, "overloaded"), says(200, putOK))), newDouble(t, says(200, putOK))
	if _, err := to(t, first, second).Put(testkit.Context(t), "k", nil); err != nil {
		t.Fatal(err)
	}
	if len(first.requests()) != 2 || len(second.requests()) != 0 {
		t.Errorf("%d and %d requests", len(first.requests()), len(second.requests()))
	}
}

func TestRetryAfterIsWaitedForWithinTheBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		later := func(seconds string) respondFunc {
			return func(w http.ResponseWriter, _ *http.Request, _ int) {
				w.Header().Set("Retry-After", seconds)
				reply(w, 429, `{"error":"busy","code":"overloaded"}`)
			}
		}
		d := newDouble(t, script(later("1"), says(200, putOK)))
		begin := time.Now()
		if _, err := to(t, d).Put(testkit.Context(t), "k", nil); err != nil {
			t.Fatal(err)
		}
		if waited := time.Since(begin); waited < time.Second || waited > 1500*time.Millisecond {
			t.Errorf("waited %v", waited)
		}
		d = newDouble(t, later("3600"))
		begin = time.Now()
		_, err := to(t, d).Put(testkit.Context(t), "k", nil)
		var e *client.Error
		if !errors.As(err, &e) || e.RetryAfter != time.Hour || !client.IsNotApplied(err) {
			t.Errorf("error %v", err)
		}
		if len(d.requests()) != 1 || time.Since(begin) > 0 {
			t.Errorf("%d requests in %v", len(d.requests()), time.Since(begin))
		}
	})
}

func TestTheBudgetAndTheContextEndIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, failure(503, "no_leader"))
		c := newClient(t, client.Config{Addresses: []string{d.URL}, RetryTimeout: 200 * time.Millisecond})
		if _, err := c.Put(testkit.Context(t), "k", nil); !errors.Is(err, client.ErrNoLeader) {
			t.Errorf("error %v", err)
		}
		if n := len(d.requests()); n < 2 || n > 20 {
			t.Errorf("%d requests within the budget", n)
		}
		never := newClient(t, client.Config{Addresses: []string{d.URL}, RetryTimeout: -1})
		before := len(d.requests())
		if _, err := never.Put(testkit.Context(t), "k", nil); !client.IsNotApplied(err) {
			t.Errorf("error %v", err)
		}
		if n := len(d.requests()) - before; n != 1 {
			t.Errorf("%d requests without a budget", n)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if _, err := c.Put(ctx, "k", nil); !errors.Is(err, context.Canceled) || !client.IsNotApplied(err) {
			t.Errorf("error %v", err)
		}
	})
}

func TestACancelledWriteIsUnknown(t *testing.T) {
	release := make(chan struct{})
	d := newDouble(t, func(http.ResponseWriter, *http.Request, int) { <-release })
	defer close(release)
	ctx, cancel := context.WithCancel(testkit.Context(t))
	go func() {
		<-d.arrived
		cancel()
	}()
	_, err := to(t, d).Put(ctx, "k", nil)
	if !client.IsUnknownOutcome(err) || !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
}

func TestAHungNodeIsLeftForReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		hung := newDouble(t, func(http.ResponseWriter, *http.Request, int) { <-release })
		defer close(release)
		good := newDouble(t, says(200, entryJSON))
		c := newClient(t, client.Config{Addresses: []string{hung.URL, good.URL}, Timeout: 100 * time.Millisecond})
		if _, err := c.Get(testkit.Context(t), "k"); err != nil {
			t.Error(err)
		}
	})
}

func TestFailFast(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Config{
		Addresses:    []string{testkit.Addr(t), testkit.Addr(t)},
		FailFast:     true,
		RetryTimeout: time.Hour,
	})
	_, err := c.Put(testkit.Context(t), "k", nil)
	var e *client.Error
	if !client.IsUnreachable(err) || !client.IsNotApplied(err) || !errors.As(err, &e) || e.Address == "" {
		t.Errorf("error %v", err)
	}
	patient := newClient(t, client.Config{Addresses: []string{testkit.Addr(t)}, RetryTimeout: 100 * time.Millisecond})
	if _, err := patient.Get(testkit.Context(t), "k"); !client.IsUnreachable(err) {
		t.Errorf("error %v", err)
	}
}

// TestAStaleConnectionIsNotALostResponse checks that nothing counts as sent if the server has
// closed the idle connection and there is no new one.
func TestAStaleConnectionIsNotALostResponse(t *testing.T) {
	l, err := net.Listen("tcp", testkit.Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) { reply(w, 200, putOK) })}}
	server.Start()
	c := newClient(t, client.Config{Addresses: []string{server.URL}, FailFast: true})
	if _, err := c.Put(testkit.Context(t), "k", nil); err != nil {
		t.Fatal(err)
	}
	server.Close()
	// The transport may use the closed connection once before it detects that; then the outcome is
	// unknown. After that the node must be unreachable.
	testkit.Until(t, "an unreachable node", func() bool {
		_, err := c.Put(testkit.Context(t), "k", nil)
		if !client.IsUnreachable(err) && !client.IsUnknownOutcome(err) {
			t.Fatalf("error %v", err)
		}
		return client.IsUnreachable(err)
	})
}

func TestErrorsCarryWhatHelps(t *testing.T) {
	for body, check := range map[string]func(*client.Error) bool{
		`{"error":"x","code":"cas_conflict","modify_index":12,"op":0}`: func(e *client.Error) bool {
			return e.ModifyIndex == 12 && e.Op == 0
		},
		`{"error":"x","code":"too_large","limit":524288}`: func(e *client.Error) bool {
			return e.Limit == 524288 && e.Op == -1
		},
		`{"error":"x","code":"compacted","oldest_index":7}`: func(e *client.Error) bool {
			return e.OldestIndex == 7
		},
		`<html>not found</html>`: func(e *client.Error) bool {
			return e.Code == "http_409" && e.Message == "Conflict"
		},
		``: func(e *client.Error) bool {
			return e.Code == "http_409"
		},
	} {
		d := newDouble(t, says(409, body))
		_, err := to(t, d).Put(testkit.Context(t), "k", nil)
		var e *client.Error
		if !errors.As(err, &e) || !check(e) || e.Status != 409 || e.Address != strings.TrimPrefix(d.URL, "http://") {
			t.Errorf("%s gave %+v", body, e)
		}
	}
}

func TestConfigurationIsChecked(t *testing.T) {
	for _, cfg := range []client.Config{
		{Addresses: []string{""}}, {Addresses: []string{"ftp://x"}}, {Addresses: []string{"http://"}},
		{Addresses: []string{"http://x/a//b"}}, {Addresses: []string{"http://user@x"}},
		{Addresses: []string{"http://x?a=b"}},
		{Addresses: []string{"127.0.0.1:8500:8"}}, {Token: "a\nb"},
	} {
		if _, err := client.New(cfg); err == nil {
			t.Errorf("%+v was taken", cfg)
		}
	}
	c, err := client.New(client.Config{Addresses: []string{"h:1", "https://[::1]:2/", " http://x ", "lb:80/a/b/"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(c.Addresses(), " "); got != "http://h:1 https://[::1]:2 http://x http://lb:80/a/b" {
		t.Errorf("addresses %s", got)
	}
	c, err = client.New(client.Config{Addresses: []string{"h", "h:", "::1", "[::1]", "10.0.0.1", "https://h"}})
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(c.Addresses(), " ")
	if got != "http://h:8500 http://h:8500 http://[::1]:8500 http://[::1]:8500 http://10.0.0.1:8500 https://h" {
		t.Errorf("addresses without a port: %s", got)
	}
	if c, err := client.New(client.Config{}); err != nil || c.Addresses()[0] != client.DefaultAddress {
		t.Errorf("default: %v, %v", c, err)
	}
	if _, err := c.Cluster().Node("ftp://x"); err == nil {
		t.Error("a bad address of a node was taken")
	}
}

// With FailFast there are no retries at a node that was removed from its cluster, only at other
// addresses.
func TestARemovedNodeIsNotWaitedFor(t *testing.T) {
	gone := newDouble(t, says(503, `{"error":"node was removed from the cluster","code":"not_ready","removed":true}`))
	reported := 0
	cfg := client.Config{Addresses: []string{gone.URL}, FailFast: true, OnRetry: func(error) { reported++ }}
	_, err := newClient(t, cfg).Put(testkit.Context(t), "k", nil)
	if !errors.Is(err, client.ErrNotReady) || len(gone.requests()) != 1 {
		t.Errorf("%v after %d requests", err, len(gone.requests()))
	}
	cfg.Addresses = append(cfg.Addresses, newDouble(t, says(200, putOK)).URL)
	if _, err := newClient(t, cfg).Put(testkit.Context(t), "k", nil); err != nil || reported != 0 {
		t.Errorf("%v, told %d times", err, reported)
	}
}

func TestWaitingIsReported(t *testing.T) {
	d := newDouble(t, script(failure(503, "no_leader"), says(200, putOK)))
	var reported []error
	cfg := client.Config{Addresses: []string{d.URL}, OnRetry: func(err error) { reported = append(reported, err) }}
	_, err := newClient(t, cfg).Put(testkit.Context(t), "k", nil)
	if err != nil || len(reported) != 1 || !errors.Is(reported[0], client.ErrNoLeader) {
		t.Errorf("%v, told %v", err, reported)
	}
}

// The error has the time of the attempt, and still wraps context.DeadlineExceeded.
func TestATimeoutSaysHowLong(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, func(_ http.ResponseWriter, r *http.Request, _ int) { <-r.Context().Done() })
		cfg := client.Config{Addresses: []string{d.URL}, Timeout: 100 * time.Millisecond, RetryTimeout: -1}
		_, err := newClient(t, cfg).Get(testkit.Context(t), "k")
		if !errors.Is(err, context.DeadlineExceeded) ||
			!strings.HasPrefix(err.Error(), "no response from "+strings.TrimPrefix(d.URL, "http://")+" within 100ms") {
			t.Errorf("%v", err)
		}
	})
}

func TestAnotherServerIsNotKonsul(t *testing.T) {
	for _, status := range []int{200, 404} {
		cfg := client.Config{Addresses: []string{newDouble(t, says(status, "<html>")).URL}, RetryTimeout: -1}
		if _, err := newClient(t, cfg).Get(testkit.Context(t), "k"); !errors.Is(err, client.ErrNotKonsul) {
			t.Errorf("%d: %v", status, err)
		}
	}
	_, err := to(t, newDouble(t, failure(404, "key_not_found"))).Get(testkit.Context(t), "k")
	if errors.Is(err, client.ErrNotKonsul) {
		t.Error(err)
	}
}

// TestLeavesANodeThatStops checks that the client leaves a node whose responses close their
// connections, because a stopping node is about to close its listener.
func TestLeavesANodeThatStops(t *testing.T) {
	stopping := newDouble(t, func(w http.ResponseWriter, _ *http.Request, _ int) {
		w.Header().Set("Connection", "close")
		reply(w, 200, putOK)
	})
	other := newDouble(t, says(200, putOK))
	c := to(t, stopping, other)
	for range 3 {
		if _, err := c.Put(testkit.Context(t), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	if a, b := len(stopping.requests()), len(other.requests()); a != 1 || b != 2 {
		t.Errorf("%d requests to the node that stops, %d to the other one", a, b)
	}
}
