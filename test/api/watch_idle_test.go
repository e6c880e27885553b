package api_test

import (
	"bufio"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
)

// processMemory returns the memory of the process after a garbage collection, in bytes, and its
// goroutines.
func processMemory() (used uint64, goroutines int) {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse, runtime.NumGoroutine()
}

func TestIdleWatchers(t *testing.T) { idleWatchers(t) }

func BenchmarkIdleWatchers(b *testing.B) { idleWatchers(b) }

// idleWatchers checks that a thousand watches take little memory, and none when they have ended.
func idleWatchers(t testing.TB) {
	t.Helper()
	const n = 1000
	s, _ := apitest.StartLocal(t)
	s.Put("/kv/a", "x").Want(200)
	before, goroutines := processMemory()
	var conns []net.Conn
	for i := range n {
		conn, err := net.Dial("tcp", s.HTTP.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
		fmt.Fprintf(conn, "GET /watch?key=k%d HTTP/1.1\r\nHost: localhost\r\n\r\n", i)
		r := bufio.NewReaderSize(conn, 16)
		if line, err := r.ReadString('\n'); err != nil || !strings.Contains(line, "200") {
			t.Fatalf("watch %d: %q, %v", i, line, err)
		}
	}
	testkit.Until(t, "all watches", func() bool {
		return strings.Contains(string(s.Get("/metrics").Body), "konsul_watchers 1000")
	})
	with, _ := processMemory()
	each := (int64(with) - int64(before)) / n
	t.Logf("%d bytes for each idle watch, both ends of its connection included", each)
	testkit.AtMost(t, "bytes for an idle watch", each, 64<<10)
	for _, conn := range conns {
		conn.Close()
	}
	testkit.Until(t, "the end of all watches", func() bool {
		return strings.Contains(string(s.Get("/metrics").Body), "konsul_watchers 0")
	})
	testkit.Until(t, "the end of their goroutines", func() bool { return runtime.NumGoroutine() <= goroutines+5 })
}
