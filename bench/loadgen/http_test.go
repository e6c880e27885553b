package loadgen

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// store is an HTTP server with a map as its data.
type store struct {
	mu     sync.Mutex
	values map[string]string
	uris   []string
	header http.Header
	fail   func(w http.ResponseWriter, n int) bool
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uris, s.header = append(s.uris, r.Method+" "+r.RequestURI), r.Header.Clone()
	if s.fail != nil && s.fail(w, len(s.uris)) {
		return
	}
	key := strings.TrimPrefix(r.URL.Path, "/kv/")
	switch {
	case r.URL.Path == "/batch/set":
		var batch struct{ Items map[string]string }
		json.Unmarshal(body, &batch)
		maps.Copy(s.values, batch.Items)
		io.WriteString(w, `{"modify_index":1}`)
	case r.Method == http.MethodPut:
		s.values[key] = string(body)
		io.WriteString(w, `{"message":"key set"}`)
	default:
		value, ok := s.values[key]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"error":"key not found","code":"key_not_found"}`)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(value)))
		io.WriteString(w, value)
	}
}

// failing makes the store respond with fail from now on.
func (s *store) failing(fail func(w http.ResponseWriter, n int) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = fail
}

// value returns the value of a key.
func (s *store) value(key string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok := s.values[key]
	return value, ok
}

func newStore(t testing.TB) (*store, *httptest.Server) {
	t.Helper()
	s := &store{values: map[string]string{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return s, server
}

func worker(t testing.TB, target *HTTPTarget) Worker {
	t.Helper()
	w, err := target.NewWorker(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return w
}

func TestHTTPWorkerPutsAndGets(t *testing.T) {
	s, server := newStore(t)
	w := worker(t, &HTTPTarget{Addresses: []string{server.URL}, Prefix: "b/", Token: "secret", Stale: true})
	for _, value := range []string{"one", "a longer value", "", strings.Repeat("x", 100_000)} {
		if err := w.Do(t.Context(), &Op{Kind: Put, Key: 1234567890, Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
		if got, _ := s.value("b/1234567890"); got != value {
			t.Errorf("stored %d bytes, want %d", len(got), len(value))
		}
		if err := w.Do(t.Context(), &Op{Kind: Get, Key: 1234567890}); err != nil {
			t.Fatal(err)
		}
	}
	if s.uris[0] != "PUT /kv/b/1234567890" || s.uris[1] != "GET /kv/b/1234567890?raw=true&consistency=stale" {
		t.Errorf("requested %v", s.uris[:2])
	}
	if s.header.Get("Authorization") != "Bearer secret" {
		t.Errorf("headers %v", s.header)
	}
}

// hijack returns a failure in which the server sends response, and closes the connection.
func hijack(response string) func(http.ResponseWriter, int) bool {
	return func(w http.ResponseWriter, _ int) bool {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			io.WriteString(conn, response)
			conn.Close()
		}
		return true
	}
}

func TestHTTPWorkerNamesFailures(t *testing.T) {
	s, server := newStore(t)
	w := worker(t, &HTTPTarget{Addresses: []string{server.URL}})
	err := w.Do(t.Context(), &Op{Kind: Get, Key: 5})
	var failed *HTTPError
	if !errors.As(err, &failed) || failed.Code != "key_not_found" || failed.Status != 404 ||
		codeOf(err) != "key_not_found" {
		t.Errorf("error %v", err)
	}
	s.failing(func(w http.ResponseWriter, n int) bool { w.WriteHeader(http.StatusBadGateway); return true })
	if err := w.Do(t.Context(), &Op{Kind: Get, Key: 5}); codeOf(err) != "http_502" {
		t.Errorf("error %v", err)
	}
	s.failing(func(w http.ResponseWriter, _ int) bool { panic(http.ErrAbortHandler) })
	if err := w.Do(t.Context(), &Op{Kind: Get, Key: 5}); codeOf(err) != "connection_lost" {
		t.Errorf("error %v", err)
	}
	s.failing(func(w http.ResponseWriter, _ int) bool { w.Header().Set("Connection", "close"); return false })
	for range 2 { // each on its own connection
		if err := w.Do(t.Context(), &Op{Kind: Put, Key: 5}); err != nil {
			t.Errorf("error %v", err)
		}
	}
	for _, response := range []string{"SSH-2.0-OpenSSH_9.9\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nxy"} {
		s.failing(hijack(response))
		if err := w.Do(t.Context(), &Op{Kind: Get, Key: 5}); codeOf(err) != "malformed_answer" {
			t.Errorf("%q: %v", response, err)
		}
	}
	s.failing(hijack("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nConnection: close\r\n" +
		"Content-Length: 1\r\n\r\nx"))
	if err := w.Do(t.Context(), &Op{Kind: Get, Key: 5}); err != nil {
		t.Errorf("an interim response: %v", err)
	}
	server.Close()
	if err := w.Do(t.Context(), &Op{Kind: Get, Key: 5}); codeOf(err) != "unreachable" {
		t.Errorf("error %v", err)
	}
}

func TestHTTPWorkerGoesToTheNextAddress(t *testing.T) {
	gone := "http://" + testkit.Addr(t)
	s, server := newStore(t)
	target := &HTTPTarget{Addresses: []string{gone, server.URL}}
	w := worker(t, target)
	if err := w.Do(t.Context(), &Op{Kind: Put, Key: 1}); err != nil {
		t.Fatal(err)
	}
	server.CloseClientConnections()
	for range 10 { // the dead connection, the dead address, then the good one again
		if err := w.Do(t.Context(), &Op{Kind: Put, Key: 2}); err == nil {
			break
		}
	}
	if _, ok := s.value("0000000002"); !ok {
		t.Error("it did not come back")
	}
	if _, err := (&HTTPTarget{Addresses: []string{gone}}).NewWorker(t.Context(), 0); err == nil {
		t.Error("connected although no server listens")
	}
}

func TestHTTPWorkerGivesUpInTime(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer server.Close()
	defer close(release)
	w := worker(t, &HTTPTarget{Addresses: []string{server.URL}, Timeout: 3 * time.Second}) // also for the dial
	if err := w.Do(t.Context(), &Op{Kind: Get}); codeOf(err) != "timeout" {
		t.Errorf("error %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended, err := (&HTTPTarget{Addresses: []string{server.URL}, Timeout: time.Hour}).NewWorker(ctx, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer ended.Close()
	time.AfterFunc(20*time.Millisecond, cancel)
	if err := ended.Do(ctx, &Op{Kind: Get}); err == nil {
		t.Error("the end of the run did not end it")
	}
}

// TestBatchesHaveEachKeyOnce checks that a batch contains no key twice, for several numbers of
// keys.
func TestBatchesHaveEachKeyOnce(t *testing.T) {
	for _, keys := range []uint64{7, 8, 13, 1000} {
		s, server := newStore(t)
		target := &HTTPTarget{Addresses: []string{server.URL}, Prefix: "b/"}
		cfg := Config{Target: target, Workload: WorkloadBatch, BatchSize: 7, Keys: keys, ValueSize: 20, Seed: 1}
		w, ops, touched := worker(t, target), newOpSource(&cfg, newValues(20, 1), 0), map[string]bool{}
		for range 200 {
			var op Op
			ops.next(&op)
			clear(s.values)
			if err := w.Do(t.Context(), &op); err != nil {
				t.Fatal(err)
			}
			if op.Kind != Batch || len(s.values) != 7 {
				t.Fatalf("a %s of %d keys: %v", op.Kind, len(s.values), s.values)
			}
			for _, item := range op.Items {
				key := target.KeyName(item.Key)
				if value, ok := s.value(key); !ok || value != string(item.Value) || item.Key >= keys {
					t.Fatalf("%s has %q, not %q", key, value, item.Value)
				}
				touched[key] = true
			}
		}
		if s.uris[0] != "POST /batch/set" || uint64(len(touched)) < min(keys, 500) {
			t.Errorf("%s, and only %d of %d keys", s.uris[0], len(touched), keys)
		}
	}
}

func TestPreloadWritesEveryKey(t *testing.T) {
	s, server := newStore(t)
	target := &HTTPTarget{Addresses: []string{server.URL}, Prefix: "bench/"}
	var done uint64
	cfg := &Config{Keys: 2500, ValueSize: 100, Seed: 3}
	if err := target.Preload(t.Context(), cfg, func(n uint64) { done = n }); err != nil {
		t.Fatal(err)
	}
	if len(s.values) != 2500 || done != 2500 || len(s.uris) != 3 {
		t.Errorf("%d keys, %d reported, %d requests", len(s.values), done, len(s.uris))
	}
	for key, value := range s.values {
		if len(value) != 100 || !strings.HasPrefix(key, "bench/") {
			t.Fatalf("%s has %d bytes", key, len(value))
		}
	}
}

// BenchmarkHTTP measures the generator against a server that does nothing, which gives its
// maximum throughput. Both share the machine's CPUs.
func BenchmarkHTTP(b *testing.B) {
	for _, workload := range []Workload{WorkloadGet, WorkloadPut} {
		b.Run(string(workload), func(b *testing.B) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut {
					io.Copy(io.Discard, r.Body)
				}
				w.Write([]byte("ok"))
			}))
			defer server.Close()
			r, err := Run(b.Context(), Config{Target: &HTTPTarget{Addresses: []string{server.URL}, Prefix: "bench/"},
				Workload: workload, Clients: 64, Requests: int64(b.N), Keys: 10000, ValueSize: 256})
			if err != nil || r.Failed > 0 {
				b.Fatalf("%v, %+v", err, r)
			}
			b.ReportMetric(r.OpsPerSec, "ops/s")
			b.ReportMetric(float64(r.Latency.P99), "p99-us")
		})
	}
}
