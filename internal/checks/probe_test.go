package checks

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

func probeOnce(t *testing.T, kind command.Check_Kind, target string, timeout time.Duration) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return newProber().run(ctx, &record.Check{Kind: uint32(kind), Target: target})
}

func TestHTTPStatus(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code := map[string]int{"/ok": 200, "/empty": 204, "/busy": 429, "/bad": 503, "/lost": 404, "/moved": 304}[r.URL.Path]
		w.WriteHeader(code)
		if r.URL.Path == "/bad" {
			_, _ = io.WriteString(w, "out of \xff cheese\n")
		}
	}))
	defer srv.Close()
	for path, want := range map[string]command.Check_Status{
		"/ok": command.Check_PASSING, "/empty": command.Check_PASSING, "/busy": command.Check_WARNING,
		"/bad": command.Check_CRITICAL, "/lost": command.Check_CRITICAL, "/moved": command.Check_CRITICAL,
	} {
		require.Equal(t, want, probeOnce(t, command.Check_HTTP, srv.URL+path, testkit.Timeout).status, path)
	}
	require.Equal(t, "GET "+srv.URL+"/bad: 503 Service Unavailable: out of \uFFFD cheese",
		probeOnce(t, command.Check_HTTP, srv.URL+"/bad", testkit.Timeout).output)
	host := strings.TrimPrefix(srv.URL, "http://")
	require.Equal(t, "GET http://xxxxx@"+host+"/ok?token=xxxxx: 200 OK",
		probeOnce(t, command.Check_HTTP, "http://probe:secret@"+host+"/ok?token=secret", testkit.Timeout).output)
}

// What a check of Consul's API has beyond the URL is sent, and is in no output.
func TestRequestsWithMethodHeadersAndBody(t *testing.T) {
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method != http.MethodPost || r.Host != "web.example" || r.Header.Get("X-Token") != "secret" || string(body) != "private" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer srv.Close()
	check := &record.Check{Kind: uint32(command.Check_HTTP), Target: srv.URL,
		Extra: []byte(`{"Method":"POST","Header":{"Host":["web.example"],"x-token":["secret"]},"Body":"private","TLSSkipVerify":true}`)}
	ctx := testkit.Context(t)
	res := newProber().run(ctx, check)
	require.Equal(t, result{status: command.Check_PASSING, output: "POST " + srv.URL + ": 200 OK"}, res)
	check.Extra = []byte(`{"Method":"POST"}`)
	require.Equal(t, command.Check_CRITICAL, newProber().run(ctx, check).status, "the certificate is verified")
}

func TestOutputIsBounded(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for {
			if _, err := io.WriteString(w, strings.Repeat("ä", 1000)); err != nil {
				return // the reader had enough
			}
		}
	}))
	defer srv.Close()
	res := probeOnce(t, command.Check_HTTP, srv.URL, testkit.Timeout)
	require.Equal(t, command.Check_PASSING, res.status)
	require.LessOrEqual(t, len(res.output), command.MaxCheckOutput)
	require.Greater(t, len(res.output), command.MaxCheckOutput-4)
	require.True(t, utf8.ValidString(res.output))
}

func TestRedirectsStayWithinTheHost(t *testing.T) {
	asked := false
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked = true }))
	defer other.Close()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := map[string]string{"/near": "/there", "/away": other.URL, "/round": "/round"}[r.URL.Path]
		if to != "" {
			http.Redirect(w, r, to, http.StatusFound)
		}
	}))
	defer srv.Close()
	require.Equal(t, command.Check_PASSING, probeOnce(t, command.Check_HTTP, srv.URL+"/near", testkit.Timeout).status)
	require.Equal(t, command.Check_CRITICAL, probeOnce(t, command.Check_HTTP, srv.URL+"/away", testkit.Timeout).status)
	require.False(t, asked, "the check went elsewhere")
	require.Equal(t, command.Check_CRITICAL, probeOnce(t, command.Check_HTTP, srv.URL+"/round", testkit.Timeout).status)
}

func TestTimeoutsAndRefusals(t *testing.T) {
	hang := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hang }))
	defer srv.Close()
	defer close(hang)
	res := probeOnce(t, command.Check_HTTP, srv.URL, 50*time.Millisecond)
	require.Equal(t, command.Check_CRITICAL, res.status)
	require.Contains(t, res.output, "no answer within")

	ln, err := net.Listen("tcp", testkit.Addr(t)) // no other test takes it after Close
	require.NoError(t, err)
	addr := ln.Addr().String()
	require.Equal(t, result{status: command.Check_PASSING, output: "connected to " + addr}, probeOnce(t, command.Check_TCP, addr, testkit.Timeout))
	require.NoError(t, ln.Close())
	res = probeOnce(t, command.Check_TCP, addr, testkit.Timeout)
	require.Equal(t, command.Check_CRITICAL, res.status)
	require.Contains(t, res.output, "refused")
	require.Equal(t, command.Check_CRITICAL, probeOnce(t, command.Check_HTTP, "http://user:secret@"+addr, testkit.Timeout).status)
	require.NotContains(t, probeOnce(t, command.Check_HTTP, "http://user:secret@"+addr, testkit.Timeout).output, "secret")
	require.Equal(t, command.Check_CRITICAL, probeOnce(t, command.Check_TTL, addr, testkit.Timeout).status)
}

// After a 101 response the HTTP client no longer controls the connection, and the check's
// timeout does not end it. Reading from it would block a slot, and Close, for ever.
func TestSwitchingProtocolsDoesNotHang(t *testing.T) {
	done := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n")
		<-done
	}))
	defer srv.Close()
	defer close(done)
	got := make(chan result, 1)
	go func() { got <- probeOnce(t, command.Check_HTTP, srv.URL, testkit.Timeout/2) }()
	select {
	case res := <-got:
		require.Equal(t, result{status: command.Check_CRITICAL, output: "GET " + srv.URL + ": 101 Switching Protocols"}, res)
	case <-time.After(testkit.Timeout):
		t.Fatal("the check hangs")
	}
}

func TestNoProxy(t *testing.T) {
	used := false
	proxy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { used = true }))
	defer proxy.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("http_proxy", proxy.URL)
	p := newProber()
	p.dial.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	p.run(testkit.Context(t), &record.Check{Kind: uint32(command.Check_HTTP), Target: "http://konsul-check.invalid/"})
	require.False(t, used)
}
