//go:build e2e

package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/testkit"
)

// load is the size of a flood for each route, caller and protocol.
type load struct {
	// served is the least number of clients if the route reads the body or has a large
	// response. refused is the number otherwise.
	refused, served int
	// streams is the number of requests that each HTTP/2 client leaves open.
	streams int
}

// attack is a kind of hostile request.
type attack struct {
	name     string
	requests func(plan) []walkRequest
	// unfinished requests never send their last byte. Unread ones leave their response unread.
	unfinished, unread bool
}

// floodAll runs each attack on the routes of the plans.
func (v *victim) floodAll(t testing.TB, plans []plan, l load) {
	t.Helper()
	docs := documents{}
	for _, a := range []attack{
		{name: "deep", requests: docs.deep},
		{name: "wide", requests: docs.wide},
		{name: "unfinished", requests: docs.blank, unfinished: true},
		{name: "unread", requests: func(p plan) []walkRequest { return []walkRequest{p.largest} }, unread: true},
	} {
		var conns []*hostile
		for _, p := range plans {
			requests, n := a.requests(p), l.refused
			if (a.unread && p.size >= largeResponse) || (!a.unread && p.limit > 0) {
				n = max(l.served, (len(requests)+1)/2)
			}
			clients := 2 * n // half of them for each protocol
			if v.plain {
				n = clients
			}
			for i := range clients {
				h := &hostile{walkRequest: requests[i%len(requests)], protocol: protocol(i / n), streams: 1}
				if h.protocol == http2 && (a.unfinished || a.unread) {
					h.streams = l.streams
				}
				conns = append(conns, h)
			}
		}
		v.flood(t, a, conns)
	}
}

// documents has the bodies, so that all connections share them.
type documents map[string]string

// repeat returns open, copies of item with sep between them, and end, in at most size bytes. A #
// in item becomes the number of the copy.
func (d documents) repeat(open, item, sep, end string, size int) string {
	key := fmt.Sprint(open, item, sep, end, size)
	if d[key] == "" {
		b := []byte(open + strings.ReplaceAll(item, "#", "0"))
		for i := 1; len(b)+len(sep)+len(item)+8+len(end) <= size; i++ {
			b = append(b, sep...)
			if strings.Contains(item, "#") {
				b = append(b, strings.ReplaceAll(item, "#", fmt.Sprint(i))...)
			} else {
				b = append(b, item...)
			}
		}
		d[key] = string(b) + end
	}
	return d[key]
}

// bodySize returns the size for the bodies of a route. It leaves room for the name of a field.
func (p plan) bodySize() int {
	size := min(cmp.Or(p.limit, 16<<10), testkit.Size(1<<20, p.limit+16<<10))
	return max(size-64, size/2)
}

// withValues returns requests that have each value as their body, and as each field of the body. A
// GET has no body that matters, so it gets the filter as well.
func (p plan) withValues(filter string, values ...string) (all []walkRequest) {
	query := ""
	if p.Method == http.MethodGet && !p.frontend.StrictQuery {
		query = "filter=" + url.QueryEscape(filter)
	}
	for _, value := range values {
		all = append(all, p.request("own", query, value))
		for _, field := range p.fields {
			all = append(all, p.request("own", query, `{"`+field+`":`, value, "}"))
		}
	}
	return all
}

func (d documents) deep(p plan) []walkRequest {
	nest := func(open, end string) string {
		n := min(p.bodySize()/len(open+end), 9990) // Go's decoders refuse 10,000 levels
		return strings.Repeat(open, n) + "0" + strings.Repeat(end, n)
	}
	return p.withValues(strings.Repeat("(", 8000), nest(`{"":`, "}"), nest("[", "]"))
}

func (d documents) wide(p plan) []walkRequest {
	size := p.bodySize()
	// Each array of the tree is short, so it passes a limit on the elements of one array.
	tree := "{}"
	for len(tree)*60 < size {
		tree = "[" + strings.Repeat(tree+",", 49) + tree + "]"
	}
	all := p.withValues(d.repeat("", "ID == a#", " or ", "", 8000),
		d.repeat("[", "{}", ",", "]", size), d.repeat("[", `""`, ",", "]", size),
		d.repeat("{", `"own/#":""`, ",", "}", size),
		d.repeat("[", tree, ",", "]", size))
	return append(all, p.request("own", "", d.repeat("", "#=", "&", "", size)))
}

func (d documents) blank(p plan) []walkRequest {
	return []walkRequest{p.request("own", "", d.repeat("[", "        ", "", "]", p.bodySize()))}
}

// http2Connections is close to the number of HTTP/2 connections that a node accepts. The clients of
// a flood share them.
const http2Connections = 56

// hostile is one client of a flood.
type hostile struct {
	walkRequest
	protocol protocol
	streams  int

	socket net.Conn
	conn   *http.ClientConn
}

func (h *hostile) connect(ctx context.Context, v *victim, unread bool) error {
	tr := newTransport(h.protocol)
	var d net.Dialer
	if unread {
		tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10}
		// With the large segments of loopback, the kernel would buffer megabytes for the node.
		d.Control = func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) {
				_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
				_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10)
			})
		}
	}
	tr.DialContext = func(ctx context.Context, network, addr string) (_ net.Conn, err error) {
		h.socket, err = d.DialContext(ctx, network, addr)
		if err == nil {
			err = h.socket.(*net.TCPConn).SetLinger(0) // the long form would run out of ports
		}
		return h.socket, err
	}
	return testkit.Poll(testkit.Timeout, func() (err error) {
		h.conn, err = tr.NewClientConn(ctx, v.scheme(), v.HTTP)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return testkit.Permanent(err)
		}
		return err
	})
}

func (h *hostile) close() {
	if h.conn != nil {
		_ = h.socket.Close() // first, because TLS would wait to send its last record
		_ = h.conn.Close()
	}
}

// flood sends the requests of all connections at the same time. The node must serve another client
// while it works on them, and again while it holds what remains of them.
func (v *victim) flood(t testing.TB, a attack, conns []*hostile) {
	t.Helper()
	begin, cpu := time.Now(), v.CPU()
	ctx, cancel := context.WithCancel(t.Context())
	var running, sent, settled sync.WaitGroup
	defer func() {
		for _, h := range conns {
			h.close()
		}
		cancel()
		running.Wait()
	}()
	var g errgroup.Group
	g.SetLimit(16)
	var multiplexed []*hostile
	for _, h := range conns {
		if h.protocol == http2 {
			multiplexed = append(multiplexed, h)
			if len(multiplexed) > http2Connections {
				continue
			}
		}
		g.Go(func() error { return h.connect(ctx, v, a.unread) })
	}
	if err := g.Wait(); err != nil {
		t.Fatalf("%s: connecting: %v", a.name, err)
	}
	for i, h := range multiplexed {
		shared := multiplexed[i%http2Connections]
		h.socket, h.conn = shared.socket, shared.conn
	}

	finish := make(chan struct{}) // releases the last byte of each body
	var mu sync.Mutex
	statuses := map[int]int{}
	for _, h := range conns {
		for range h.streams {
			sent.Add(1)
			settled.Add(1)
			isSent, isSettled := sync.OnceFunc(sent.Done), sync.OnceFunc(settled.Done)
			r := h.walkRequest
			r.atEnd = func() error {
				isSent()
				if a.unfinished {
					isSettled()
				}
				select {
				case <-finish:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			running.Go(func() {
				defer isSettled()
				defer isSent()
				resp, err := h.conn.RoundTrip(r.build(ctx, v)) //nolint:bodyclose // it ends with the connection
				if err != nil {
					return
				}
				if !a.unread && resp.StatusCode < 400 { // this attack is not about the response
					_ = resp.Body.Close()
				}
				mu.Lock()
				defer mu.Unlock()
				statuses[resp.StatusCode]++
			})
		}
	}
	// The node may make requests wait, so the end of these waits is no failure.
	waitAtMost(&sent, time.Second)
	if !a.unfinished {
		close(finish)
	}
	during := v.serveBystander(t, a.name)
	waitAtMost(&settled, testkit.Size(5*time.Second, 20*time.Second))
	after := v.serveBystander(t, a.name)

	mu.Lock()
	defer mu.Unlock()
	t.Logf("%s: %d clients, statuses %v, %d MiB, %s of CPU time in %s; the other client took %v, then %v",
		a.name, len(conns), statuses,
		v.Memory()>>20, v.CPU()-cpu, time.Since(begin).Round(time.Millisecond), during, after)
}

// floodConnections opens more connections than a node with 1 GiB has memory for.
func (v *victim) floodConnections(t testing.TB) {
	t.Helper()
	const limit = 4096 // for Go's memory limit of 512 MiB
	for range limit + limit/8 {
		conn, err := net.Dial("tcp", v.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	v.bystander.CloseIdleConnections() // the node accepts the new connection after all of the above
	metrics, err := v.try(t.Context(), v.bystander, v.asAdmin("GET", "/metrics", ""), response.success)
	if err != nil {
		t.Fatalf("another client is not served: %v", err)
	}
	_, value, _ := strings.Cut(metrics.body, "\nkonsul_http_connections ")
	var open int
	if _, err := fmt.Sscan(value, &open); err != nil || open > limit {
		t.Errorf("the node has %d connections (%v)", open, err)
	}
}

func waitAtMost(wg *sync.WaitGroup, d time.Duration) {
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(d):
	}
}

// serveBystander writes and reads a small and a large value as a client with another address and
// token, and returns how long each took. The large one needs the memory that all requests share, so
// only it may get 429 first.
func (v *victim) serveBystander(t testing.TB, attack string) (took []time.Duration) {
	t.Helper()
	unique := time.Now().String()
	for _, value := range []string{unique, strings.Repeat(unique, 1000)} {
		begin := time.Now()
		for _, r := range []walkRequest{
			v.asAdmin("PUT", "/kv/bystander", value), v.asAdmin("GET", "/kv/bystander?raw", ""),
		} {
			_, err := v.try(t.Context(), v.bystander, r, func(a response) error {
				switch {
				case a.status == http.StatusTooManyRequests && len(value) < 1000:
					return testkit.Permanent(a.success())
				case a.status == http.StatusOK && r.method == "GET" && a.body != value:
					return testkit.Permanent(fmt.Errorf("the value is %.60q, want %.60q", a.body, value))
				}
				return a.success()
			})
			if err != nil {
				t.Fatalf("%s: another client is not served: %v", attack, err)
			}
		}
		// After a minute the node's timeouts end the attack.
		testkit.AtMost(t, attack+": time to serve another client", time.Since(begin), 30*time.Second)
		took = append(took, time.Since(begin).Round(time.Millisecond))
	}
	return took
}

func (v *victim) scheme() string {
	if v.plain {
		return "http"
	}
	return "https"
}

type protocol int

const (
	http1 protocol = iota
	http2
)

// newTransport returns a transport that speaks only p. Its handshakes take little CPU time.
func newTransport(p protocol) *http.Transport {
	tr := &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true, ExpectContinueTimeout: testkit.Timeout,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}},
	}
	tr.Protocols.SetHTTP1(p == http1)
	tr.Protocols.SetHTTP2(p == http2)
	return tr
}

func dialFrom(ip string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}).DialContext
}

// walkRequest is a request that can be sent many times.
type walkRequest struct {
	method, target string
	header         http.Header
	body           []string // in parts, which requests share
	// announced, if not 0, is the length of a body that waits for "100 Continue".
	announced int
	// atEnd, if not nil, runs before the last byte of the body is sent.
	atEnd func() error
}

func (r walkRequest) String() string { return fmt.Sprintf("%s %.100s", r.method, r.target) }

// hook is an empty reader that calls a function.
type hook func() error

func (h hook) Read([]byte) (int, error) {
	if h == nil {
		return 0, io.EOF
	}
	return 0, cmp.Or(h(), io.EOF)
}

func (r walkRequest) build(ctx context.Context, v *victim) *http.Request {
	path, query, _ := strings.Cut(r.target, "?")
	req := &http.Request{
		Method: r.method, URL: &url.URL{Scheme: v.scheme(), Host: v.HTTP, Path: path, RawQuery: query},
		Header: http.Header{"X-Konsul-Form": {fmt.Sprint(time.Now().UnixNano())}},
	}
	maps.Copy(req.Header, r.header)
	var parts []io.Reader
	for i, part := range r.body {
		req.ContentLength += int64(len(part))
		if last := len(part) - 1; i == len(r.body)-1 && last >= 0 {
			parts, part = append(parts, strings.NewReader(part[:last]), hook(r.atEnd)), part[last:]
		}
		parts = append(parts, strings.NewReader(part))
	}
	if r.announced > 0 {
		req.Header.Set("Expect", "100-continue")
		req.ContentLength, parts = int64(r.announced), []io.Reader{hook(r.atEnd)}
	}
	if req.ContentLength > 0 {
		req.Body = io.NopCloser(io.MultiReader(parts...))
	}
	if r.announced > 0 || (len(r.body) > 0 && strings.IndexAny(r.body[0], "{[") == 0) {
		req.Header.Set("Content-Type", "application/json")
	}
	return req.WithContext(ctx)
}

// response has at most maxRead bytes of the body.
type response struct {
	status int
	header http.Header
	body   string
}

const maxRead = 1 << 20

// busy reports whether the same request may succeed later.
func (a response) busy() bool {
	return a.header.Get("Retry-After") != "" || a.status == http.StatusGatewayTimeout
}

// success returns the response as an error for testkit.Poll, or nil for a status of 2xx.
func (a response) success() error {
	if a.status/100 == 2 {
		return nil
	}
	err := fmt.Errorf("status %d: %.300s", a.status, a.body)
	// A new node stores its first token shortly after it has become ready.
	if a.busy() || a.status == http.StatusUnauthorized {
		return err
	}
	return testkit.Permanent(err)
}

// do sends a request and reads the response. It reads a stream of events for a second at most.
func (v *victim) do(ctx context.Context, through *http.Transport, r walkRequest) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()
	resp, err := through.RoundTrip(r.build(ctx, v))
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	stream := resp.Header.Get("Content-Type") == "text/event-stream"
	if stream {
		defer time.AfterFunc(time.Second, cancel).Stop()
	}
	var body strings.Builder
	if _, err := io.Copy(&body, io.LimitReader(resp.Body, maxRead)); err != nil && !stream {
		return response{}, err
	}
	return response{resp.StatusCode, resp.Header, body.String()}, nil
}
