package apitest

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Metric reads a value without labels.
func Metric(t *testing.T, s *Server, name string) (value float64) {
	t.Helper()
	_, rest, found := strings.Cut(string(s.Get("/metrics").Body), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); !found || err != nil {
		t.Fatalf("metric %s: %v", name, err)
	}
	return value
}

// Raw opens a connection and sends text on it.
func Raw(t *testing.T, s *Server, text string) net.Conn {
	t.Helper()
	return RawTo(t, s.HTTP.Listener.Addr().String(), text)
}

// RawTo is Raw for an address.
func RawTo(t *testing.T, addr, text string) net.Conn {
	t.Helper()
	conn, err := bubble.Network{}.DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetReadBuffer(4 << 10)
	}
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	if _, err := io.WriteString(conn, text); err != nil {
		t.Logf("sending: %v", err) // the server may have refused it already
	}
	bubble.Tick() // the server handles connections in order, and their ages differ
	return conn
}

// Blocked sends a blocking read and returns when the node counts it as waiting. Call it in a
// bubble.
func Blocked(t *testing.T, s *Server, target string) <-chan *Response {
	t.Helper()
	done := make(chan *Response, 1)
	go func() { done <- s.Get(target) }()
	synctest.Wait()
	if len(done) > 0 || Metric(t, s, "konsul_http_waiting") == 0 {
		t.Fatalf("%s does not wait", target)
	}
	return done
}

// Parse decodes JSON, or fails the test.
func Parse(t *testing.T, text []byte, into any) {
	t.Helper()
	if err := json.Unmarshal(text, into); err != nil {
		t.Fatal(err)
	}
}

// LiveBytes returns the size of the reachable objects.
func LiveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one leaves the contents of pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
