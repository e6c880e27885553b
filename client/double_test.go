package client_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// seen is a request that a double has received.
type seen struct {
	Method, URI, Body string
	Header            http.Header
}

// double is a node that returns the responses of the test and records its requests.
type double struct {
	*httptest.Server
	mu      sync.Mutex
	seen    []seen
	arrived chan struct{} // one per request, unless it is full
}

// respondFunc responds to the n-th request, from 0.
type respondFunc func(w http.ResponseWriter, r *http.Request, n int)

func newDouble(t *testing.T, respond respondFunc) *double {
	t.Helper()
	d := &double{arrived: make(chan struct{}, 1000)}
	d.Server = bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = postmethod.Decode(r)
		body, _ := io.ReadAll(r.Body)
		d.mu.Lock()
		n := len(d.seen)
		d.seen = append(d.seen, seen{r.Method, r.URL.RequestURI(), string(body), r.Header.Clone()})
		d.mu.Unlock()
		select {
		case d.arrived <- struct{}{}:
		default:
		}
		respond(w, r, n)
	}))
	return d
}

func (d *double) requests() []seen {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]seen(nil), d.seen...)
}

// says responds to every request with a status and a JSON document.
func says(status int, body string) respondFunc {
	return func(w http.ResponseWriter, _ *http.Request, _ int) { reply(w, status, body) }
}

// script responds to the first requests with one function each, and all others with the last.
func script(responses ...respondFunc) respondFunc {
	return func(w http.ResponseWriter, r *http.Request, n int) {
		responses[min(n, len(responses)-1)](w, r, n)
	}
}

func reply(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	io.WriteString(w, body)
}

// failure is an error response of the HTTP API.
func failure(status int, code string) respondFunc {
	return says(status, fmt.Sprintf(`{"error":"it is %s","code":%q}`, code, code))
}

// hangUp closes the connection after the request was read, without a response.
func hangUp(w http.ResponseWriter, _ *http.Request, _ int) {
	conn, _, err := w.(http.Hijacker).Hijack()
	if err == nil {
		conn.Close()
	}
}

func newClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	if cfg.RetryTimeout == 0 {
		cfg.RetryTimeout = testkit.Timeout / 2
	}
	if bubble.Inside() {
		cfg.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: bubble.Network{}.DialContext}}
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func to(t *testing.T, doubles ...*double) *client.Client {
	t.Helper()
	var addresses []string
	for _, d := range doubles {
		addresses = append(addresses, d.URL)
	}
	return newClient(t, client.Config{Addresses: addresses})
}

func sameJSON(t *testing.T, got, want string) {
	t.Helper()
	var g, w any
	if err := json.Unmarshal([]byte(got), &g); err != nil {
		t.Fatalf("%q is not JSON: %v", got, err)
	}
	if err := json.Unmarshal([]byte(want), &w); err != nil {
		t.Fatalf("%q is not JSON: %v", want, err)
	}
	gb, _ := json.Marshal(g)
	wb, _ := json.Marshal(w)
	if string(gb) != string(wb) {
		t.Errorf("sent %s, want %s", gb, wb)
	}
}
