package checks

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

func probeOnce(t *testing.T, kind record.Check_Kind, target string, timeout time.Duration) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return newProber().run(ctx, &record.Check{Kind: kind, Target: target})
}

func TestHTTPStatus(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code := map[string]int{
			"/ok":    200,
			"/empty": 204,
			"/busy":  429,
			"/bad":   503,
			"/lost":  404,
			"/moved": 304,
		}[r.URL.Path]
		w.WriteHeader(code)
		if r.URL.Path == "/bad" {
			_, _ = io.WriteString(w, "out of \xff cheese\n")
		}
	}))
	defer srv.Close()
	for path, want := range map[string]record.Status{
		"/ok": record.Status_PASSING, "/empty": record.Status_PASSING, "/busy": record.Status_WARNING,
		"/bad": record.Status_CRITICAL, "/lost": record.Status_CRITICAL, "/moved": record.Status_CRITICAL,
	} {
		require.Equal(t, want, probeOnce(t, record.Check_HTTP, srv.URL+path, testkit.Timeout).status, path)
	}
	require.Equal(t, "GET "+srv.URL+"/bad: 503 Service Unavailable: out of \uFFFD cheese",
		probeOnce(t, record.Check_HTTP, srv.URL+"/bad", testkit.Timeout).output)
	host := strings.TrimPrefix(srv.URL, "http://")
	require.Equal(t, "GET http://xxxxx@"+host+"/ok?token=xxxxx: 200 OK",
		probeOnce(t, record.Check_HTTP, "http://probe:secret@"+host+"/ok?token=secret", testkit.Timeout).output)
}

// What a check of Consul's API has beyond the URL is sent, and is in no output.
func TestRequestsWithMethodHeadersAndBody(t *testing.T) {
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method != http.MethodPost || r.Host != "web.example" || r.Header.Get("X-Token") != "secret" ||
			string(body) != "private" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer srv.Close()
	check := &record.Check{Kind: record.Check_HTTP, Target: srv.URL,
		Method: "POST", Body: "private", TlsSkipVerify: true,
		Headers: record.HeadersOf(map[string][]string{"Host": {"web.example"}, "x-token": {"secret"}})}
	ctx := testkit.Context(t)
	res := newProber().run(ctx, check)
	require.Equal(t, result{status: record.Status_PASSING, output: "POST " + srv.URL + ": 200 OK"}, res)
	check.TlsSkipVerify = false
	require.Equal(t, record.Status_CRITICAL, newProber().run(ctx, check).status, "the certificate is verified")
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
	res := probeOnce(t, record.Check_HTTP, srv.URL, testkit.Timeout)
	require.Equal(t, record.Status_PASSING, res.status)
	require.LessOrEqual(t, len(res.output), command.MaxCheckOutput)
	require.Greater(t, len(res.output), command.MaxCheckOutput-4)
	require.True(t, utf8.ValidString(res.output))
}

func TestRedirectsStayWithinTheHost(t *testing.T) {
	asked := false
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked = true }))
	defer other.Close()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := map[string]string{
			"/near":  "/there",
			"/away":  other.URL,
			"/round": "/round",
			"/words": "/there?a b",
		}[r.URL.Path]
		if to != "" {
			http.Redirect(w, r, to, http.StatusFound)
		}
	}))
	defer srv.Close()
	require.Equal(t, record.Status_PASSING, probeOnce(t, record.Check_HTTP, srv.URL+"/near", testkit.Timeout).status)
	require.Equal(t, record.Status_CRITICAL, probeOnce(t, record.Check_HTTP, srv.URL+"/away", testkit.Timeout).status)
	require.False(t, asked, "the check went elsewhere")
	direct := &record.Check{Kind: record.Check_HTTP, Target: srv.URL + "/near", DisableRedirects: true}
	require.Equal(t, record.Status_CRITICAL, newProber().run(testkit.Context(t), direct).status)
	require.Equal(t, record.Status_CRITICAL, probeOnce(t, record.Check_HTTP, srv.URL+"/round", testkit.Timeout).status)
	require.Contains(t, probeOnce(t, record.Check_HTTP, srv.URL+"/words", testkit.Timeout).output, "302 Found")
	plain := httptest.NewRequest(http.MethodGet, "http://h/", nil)
	secure := httptest.NewRequest(http.MethodGet, "https://h/", nil)
	require.ErrorIs(t, checkRedirect(secure, []*http.Request{plain}), http.ErrUseLastResponse, "from port 80 to 443")
}

func TestTimeoutsAndRefusals(t *testing.T) {
	hang := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hang }))
	defer srv.Close()
	defer close(hang)
	res := probeOnce(t, record.Check_HTTP, srv.URL, 50*time.Millisecond)
	require.Equal(t, record.Status_CRITICAL, res.status)
	require.Contains(t, res.output, "no response within")

	ln, err := net.Listen("tcp", testkit.Addr(t)) // no other test takes it after Close
	require.NoError(t, err)
	addr := ln.Addr().String()
	require.Equal(t, result{status: record.Status_PASSING, output: "connected to " + addr},
		probeOnce(t, record.Check_TCP, addr, testkit.Timeout))
	require.NoError(t, ln.Close())
	res = probeOnce(t, record.Check_TCP, addr, testkit.Timeout)
	require.Equal(t, record.Status_CRITICAL, res.status)
	require.Contains(t, res.output, "refused")
	require.Equal(t, record.Status_CRITICAL,
		probeOnce(t, record.Check_HTTP, "http://user:secret@"+addr, testkit.Timeout).status)
	require.NotContains(t, probeOnce(t, record.Check_HTTP, "http://user:secret@"+addr, testkit.Timeout).output,
		"secret")
	require.Equal(t, record.Status_CRITICAL, probeOnce(t, record.Check_TTL, addr, testkit.Timeout).status)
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
	go func() { got <- probeOnce(t, record.Check_HTTP, srv.URL, testkit.Timeout/2) }()
	select {
	case res := <-got:
		require.Equal(t, result{status: record.Status_CRITICAL, output: "GET " + srv.URL + ": 101 Switching Protocols"},
			res)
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
	p.preferGo = true
	p.dialNameServer = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	p.run(testkit.Context(t), &record.Check{Kind: record.Check_HTTP, Target: "http://konsul-check.invalid/"})
	require.False(t, used)
}

// health responds to a gRPC check with the status that the service's name says. The tests of
// test/interop/consul check a real gRPC server.
func health(w http.ResponseWriter, r *http.Request) {
	request, _ := io.ReadAll(r.Body)
	switch service := string(request[min(prefixLen+2, len(request)):]); service {
	case "unknown":
		w.Header().Set("Grpc-Status", "5")
		w.Header().Set("Grpc-Message", "private%20text")
	case "plain":
	default:
		_, _ = io.WriteString(w,
			map[string]string{
				"":      "\x00\x00\x00\x00\x02\x08\x01",
				"down":  "\x00\x00\x00\x00\x02\x08\x02",
				"short": "\x00\x00",
			}[service])
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	}
}

func TestGRPC(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(health))
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	defer srv.Close()
	for service, want := range map[string]string{
		"":         "SERVING",
		"/down":    "NOT_SERVING",
		"/unknown": "the server does not know the service (NOT_FOUND): code 5 private text",
		"/plain":   "the response has no gRPC status",
		"/short":   "the response is not one message of the health service",
	} {
		target := srv.Listener.Addr().String() + service
		res := probeOnce(t, record.Check_GRPC, target, testkit.Timeout)
		require.Equal(t, "gRPC "+target+": "+want, res.output)
		require.Equal(t, service == "", res.status == record.Status_PASSING, service)
	}
}

func TestEveryKindUsesTLS(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(health))
	srv.EnableHTTP2, srv.Config.ErrorLog = true, hclog.NewNullLogger().StandardLogger(nil)
	srv.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}, VerifyConnection: func(s tls.ConnectionState) error {
		if s.ServerName != "web.example" {
			return net.ErrClosed
		}
		return nil
	}}
	srv.StartTLS()
	defer srv.Close()
	addr := srv.Listener.Addr().String()
	for _, check := range []*record.Check{
		{Kind: record.Check_HTTP, Target: srv.URL}, {Kind: record.Check_TCP, Target: addr, Tls: true},
		{Kind: record.Check_GRPC, Target: addr, Tls: true},
	} {
		check.TlsServerName, check.TlsSkipVerify = "web.example", true
		res := newProber().run(testkit.Context(t), check)
		require.Equal(t, record.Status_PASSING, res.status, res.output)
		check.TlsSkipVerify = false
		require.Contains(t, newProber().run(testkit.Context(t), check).output, "not web.example")
		check.Confined = true
		require.Contains(t, newProber().run(testkit.Context(t), check).output,
			": the certificate is not valid for this check")
	}
}

// A target that accepts a connection and stays silent keeps nothing of a run alive.
func TestConnectionsEndWithTheRun(t *testing.T) {
	for _, check := range []*record.Check{
		{Kind: record.Check_HTTP, Target: "https://h/"}, {Kind: record.Check_TCP, Target: "h:1", Tls: true},
		{Kind: record.Check_GRPC, Target: "h:1"},
	} {
		near, far := net.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		p := &prober{dial: func(context.Context, *net.Resolver, *record.Check, string) (net.Conn, error) {
			cancel()
			return near, nil
		}}
		require.True(t, p.run(ctx, check).noResponse)
		_ = far.SetReadDeadline(time.Now().Add(testkit.Timeout)) // fails if near is closed already
		_, err := io.Copy(io.Discard, far)
		require.NoError(t, err)
	}
}

func TestAFailureExplainsAReplacedLoopbackTarget(t *testing.T) {
	for notes, want := range map[string]bool{"mine": false, "mine " + record.LoopbackReplaced: true} {
		res := newProber().run(testkit.Context(t), &record.Check{
			Kind:   record.Check_TCP,
			Target: testkit.Addr(t),
			Notes:  notes,
		})
		require.Equal(t, want, strings.Contains(res.output, "konsul host-agent"), res.output)
	}
}

func TestConfinedChecksRevealNothing(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/banner" {
			_, _ = io.WriteString(w, "private "+r.Header.Get("Via"))
		} else if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			_, _ = io.WriteString(conn, "SSH-2.0-private\r\n")
			conn.Close()
		}
	}))
	defer srv.Close()
	for path, want := range map[string]string{"/": "200 OK", "/banner": "the response is not valid"} {
		check := &record.Check{Kind: record.Check_HTTP, Target: srv.URL + path}
		require.Contains(t, newProber().run(testkit.Context(t), check).output, "private")
		check.Confined = true
		require.Equal(t, "GET "+check.Target+": "+want, newProber().run(testkit.Context(t), check).output)
	}
}

// The name of a check resolves to the test's listener. TestMayConnect has the other addresses.
func TestAConfinedCheckTestsTheResolvedAddress(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	dial := func(target string, confined bool) error {
		check := &record.Check{Kind: record.Check_TCP, Target: target, Confined: confined}
		conn, err := dialTCP(testkit.Context(t), nil, check, ln.Addr().String())
		if err != nil {
			return err
		}
		return conn.Close()
	}
	require.ErrorIs(t, dial("web.example:80", true), errConfined)
	require.NoError(t, dial("web.example:80", false))
	require.NoError(t, dial("localhost:80", true))
}

// The API of a node takes a request with Via for one from another machine.
func TestEveryRequestOfACheckHasVia(t *testing.T) {
	seen := make(chan string, 10)
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(strings.Join(r.Header["Via"], ","), "konsul-check") {
			seen <- r.URL.Path
		} else {
			seen <- "no Via"
		}
		switch r.URL.Path {
		case "/302":
			http.Redirect(w, r, "/307", http.StatusFound)
		case "/307":
			http.Redirect(w, r, "/end", http.StatusTemporaryRedirect)
		}
	}))
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetHTTP1(true)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	defer srv.Close()
	// The headers try to remove Via, and to make the body a second request.
	headers := record.HeadersOf(map[string][]string{
		"via": {""}, "Connection": {"keep-alive, Via"}, "content-length": {"0"}, "transfer-encoding": {"identity"},
	})
	const body = "POST /acl/bootstrap HTTP/1.1\r\nHost: localhost\r\n\r\n"
	addr := srv.Listener.Addr().String()
	for _, check := range []*record.Check{
		{Kind: record.Check_TCP, Target: addr, Body: body},
		{Kind: record.Check_HTTP, Target: srv.URL + "/302", Method: http.MethodPost, Headers: headers, Body: body},
		{Kind: record.Check_HTTP, Target: srv.URL + "/get", Headers: []*record.Header{{Name: "Via"}}, Body: body},
		{Kind: record.Check_GRPC, Target: addr},
	} {
		newProber().run(testkit.Context(t), check)
	}
	srv.Close()
	close(seen)
	var paths []string
	for path := range seen {
		paths = append(paths, path)
	}
	require.Equal(t, []string{"/302", "/307", "/end", "/get", healthMethod}, paths)
}
