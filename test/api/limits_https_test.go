package api_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// The limits of connections and memory hold with TLS and for the streams of HTTP/2 as well.

// secureServer is an API behind TLS.
type secureServer struct {
	*frontendtest.TLSServer
	t *testing.T
}

func secure(t *testing.T, cfg apitest.Config) *secureServer {
	t.Helper()
	return secureNode(t, cfg, apitest.NewLocal(t))
}

func secureNode(t *testing.T, cfg apitest.Config, local *apitest.Local) *secureServer {
	t.Helper()
	return &secureServer{frontendtest.StartTLS(t, cfg, local), t}
}

// do returns the status and the body; 0 and the error if there is no response.
func (s *secureServer) do(c *http.Client, method, target string, body io.Reader) (int, string) {
	s.t.Helper()
	req, err := http.NewRequest(method, "https://"+s.Addr+target, body)
	if err != nil {
		panic(err) // also on other goroutines than the test's
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

func (s *secureServer) want(c *http.Client, method, target, body string) string {
	s.t.Helper()
	status, text := s.do(c, method, target, strings.NewReader(body))
	if status != 200 {
		s.t.Errorf("%s %s: status %d, %.200s", method, target, status, text)
	}
	return text
}

// metric reads a value without labels.
func (s *secureServer) metric(name string) (value float64) {
	s.t.Helper()
	_, rest, found := strings.Cut(s.want(s.HTTP1, http.MethodGet, "/metrics", ""), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); !found || err != nil {
		s.t.Fatalf("metric %s: %v", name, err)
	}
	return value
}

func TestBothVersionsOfHTTPOverTLS(t *testing.T) {
	t.Parallel()
	s := secure(t, apitest.Config{})
	large := strings.Repeat("v", 400<<10)
	for version, c := range map[int]*http.Client{1: s.HTTP1, 2: s.HTTP2} {
		s.want(c, http.MethodPut, "/kv/a//../b", large)
		if got := s.want(c, http.MethodGet, "/kv/a//../b?raw", ""); got != large {
			t.Errorf("HTTP/%d: %d bytes", version, len(got))
		}
		status, text := s.do(c, http.MethodPut, "/kv/a", strings.NewReader(strings.Repeat("v", 4<<20)))
		if status != 413 {
			t.Errorf("HTTP/%d: a value too large: status %d, %s", version, status, text)
		}
		resp, err := c.Get("https://" + s.Addr + "/watch?prefix=")
		if err != nil || resp.ProtoMajor != version {
			t.Fatalf("%+v, %v, want HTTP/%d", resp, err, version)
		}
		s.want(c, http.MethodPut, "/kv/seen", "x") // beside the watch
		seen := make([]byte, 0, 4096)
		for !bytes.Contains(seen, []byte("event: put")) {
			piece := make([]byte, 1024)
			n, err := resp.Body.Read(piece)
			seen = append(seen, piece[:n]...)
			if err != nil {
				t.Fatalf("%v after %q", err, seen)
			}
		}
		_ = resp.Body.Close()
	}
	testkit.Until(t, "the end of all watches", func() bool { return s.metric("konsul_watchers") == 0 })
	if got := readStatus(apitest.RawTo(t, s.Addr, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")); got != 400 {
		t.Errorf("plain HTTP: status %d", got)
	}
}

func TestUnfinishedHandshakesAreDisplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxConnections: 20}})
		for i := range 100 {
			// nothing, or the beginning of a handshake
			apitest.RawTo(t, s.Addr, []string{"", "\x16\x03\x01\x02\x00\x01"}[i%2])
		}
		for _, c := range []*http.Client{s.HTTP1, s.HTTP2} {
			s.want(c, http.MethodGet, "/health/live", "")
			s.want(c, http.MethodPut, "/kv/a", "x")
		}
	})
}

// slowBody sends text, and then nothing until the test ends.
func slowBody(t *testing.T, text string) io.Reader {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	return io.MultiReader(strings.NewReader(text), readerFunc(func([]byte) (int, error) {
		<-ctx.Done()
		return 0, io.ErrUnexpectedEOF
	}))
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// hostileClient returns a client of HTTP/2 at hostileAddress.
func (s *secureServer) hostileClient() *http.Client {
	tr := s.HTTP2.Transport.(*http.Transport).Clone()
	tr.DialContext = bubble.Network{From: hostileAddress}.DialContext
	tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	s.t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// Streams with unfinished bodies share the budget for memory, and do not stop their connection.
func TestStreamsWithUnfinishedBodiesShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 2 << 20
		s := secure(t, apitest.Config{HTTP: api.Config{MaxMemory: budget}})
		large := strings.Repeat("v", 400<<10)
		slow := s.hostileClient()
		responses := make(chan int, 30)
		for range cap(responses) {
			go func() {
				status, _ := s.do(slow, http.MethodPut, "/kv/large", slowBody(t, large))
				responses <- status
			}()
			synctest.Wait()
		}
		testkit.Until(t, "the use of the budget", func() bool {
			return s.metric("konsul_http_memory_bytes") > budget/2
		})
		for range 10 {
			s.want(slow, http.MethodPut, "/kv/small", "x")
			if used := s.metric("konsul_http_memory_bytes"); used > budget+64<<10 {
				t.Fatalf("%v bytes are in use", used)
			}
		}
		s.want(s.HTTP2, http.MethodPut, "/kv/other", large)
		if got := <-responses; got != 429 {
			t.Errorf("a request beyond the share got status %d, want 429", got)
		}
	})
}

// A client that does not read its responses delays no other address.
func TestStreamsThatAreNotReadShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 2 << 20
		s := secure(t, apitest.Config{HTTP: api.Config{MaxMemory: budget}})
		large := strings.Repeat("v", 500<<10)
		s.want(s.HTTP2, http.MethodPut, "/kv/large", large)
		slow := s.hostileClient()
		for range 10 {
			go func() {
				resp, err := slow.Post("https://"+s.Addr+"/batch/get", "", strings.NewReader(`{"keys":["large"]}`))
				if err == nil {
					<-t.Context().Done()
					_ = resp.Body.Close()
				}
			}()
			synctest.Wait()
		}
		require.InDelta(t, budget*5/8, s.metric("konsul_http_memory_bytes"), budget*3/8)
		begin := time.Now()
		defer func() { require.Less(t, time.Since(begin), time.Second) }()
		for range 3 {
			if got := s.want(s.HTTP2, http.MethodGet, "/kv/large?raw", ""); got != large {
				t.Errorf("%d bytes", len(got))
			}
		}
		s.want(s.HTTP1, http.MethodPut, "/kv/other", large)
	})
}

// Connections on which the node only waits for bodies are displaced like silent ones.
func TestConnectionsOfUnfinishedStreamsAreDisplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxConnections: 10}})
		for range 10 {
			tr := &http.Transport{
				DialContext:       bubble.Network{}.DialContext,
				TLSClientConfig:   s.CA.Trust(),
				ForceAttemptHTTP2: true,
			}
			t.Cleanup(tr.CloseIdleConnections)
			for range 3 {
				go s.do(&http.Client{Transport: tr}, http.MethodPut, "/kv/a", slowBody(t, "x"))
			}
		}
		synctest.Wait()
		s.want(s.HTTP1, http.MethodGet, "/health/live", "")
		s.want(s.HTTP1, http.MethodPut, "/kv/b", "x")
		s.want(s.HTTP2, http.MethodPut, "/kv/b", "x")
	})
}
