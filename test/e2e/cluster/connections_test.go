//go:build e2e

package cluster

import (
	"bufio"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// While 64 clients work, a node has thousands of other connections, half of them slow or silent.
// The 99th percentile of the clients at most doubles, and the node's memory is bounded.
func BenchmarkManyConnections(b *testing.B) {
	connections, period := testkit.Size(1000, 10_000), testkit.Size(3*time.Second, 10*time.Second)
	c := harness.Start(b, harness.Options{Nodes: 1})
	n := c.Nodes[0]
	mustPut(b, n, "large", strings.Repeat("v", 400<<10))
	elections := c.WatchElections()
	work := func(phase string) harness.Took {
		// without the pause they would take all processors
		clients := c.StartClients(phase, 64, 128, 50*time.Millisecond)
		harness.Hold(b.Context(), period)
		clients.Stop()
		clients.NoWrongErrors(b)
		return clients.Percentile(0.99, elections)
	}
	work("warm up")
	before, alone := n.Memory(), work("alone")

	crowd := newCrowd(b, n.HTTP, connections)
	among := work("among others")
	during, open := n.Memory(), n.MustMetric("konsul_http_connections")
	crowd.leave()
	after := work("alone again")

	b.Logf("%d connections, %.0f of them open at the end: "+
		"the 99th percentile of %d requests is %v, before %v, after %v; memory %d MiB, before %d MiB",
		connections, open, among.N, among.At, alone.At, after.At, during>>20, before>>20)
	// Below 10 ms the scheduler of a busy machine decides. With a single processor, which the node
	// shares with this test, the ratio is only reported: the garbage collector's work for the
	// connections delays requests. The short form runs beside other work, so it only finds
	// connections that block the clients.
	if quiet := max(alone.At, after.At, testkit.Size(250*time.Millisecond, 10*time.Millisecond)); among.At > 2*quiet {
		report := b.Errorf
		if runtime.NumCPU() < 2 {
			report = b.Logf
		}
		report("the 99th percentile is %v instead of %v; slow requests: %q", among.At, quiet, among.Slow)
	}
	// The budget for requests and answers, the buffers of connections, and what the work itself
	// takes.
	if most := int64(64<<20 + connections*48<<10 + 128<<20); during-before > most {
		b.Errorf("the memory has grown by %d MiB, want at most %d", (during-before)>>20, most>>20)
	}
	if int(open) < connections/2 {
		b.Errorf("only %.0f of %d connections are open", open, connections)
	}
}

// crowd is a number of connections. Half of them are watches. The others send nothing, half a
// header, or a body of single bytes, or do not read their answer.
type crowd struct {
	conns []net.Conn
	slow  []net.Conn // get a byte now and then
	stop  chan struct{}
	done  sync.WaitGroup
}

func newCrowd(t testing.TB, addr string, size int) *crowd {
	t.Helper()
	cr := &crowd{stop: make(chan struct{})}
	t.Cleanup(cr.leave)
	for i := range size {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		cr.conns = append(cr.conns, conn)
		switch i % 8 {
		case 0:
		case 1:
			_, _ = fmt.Fprint(conn, "GET /kv/a HTTP/1.1\r\nHost: ")
			cr.slow = append(cr.slow, conn)
		case 2:
			_, _ = fmt.Fprint(conn, "PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 400000\r\n\r\nv")
			cr.slow = append(cr.slow, conn)
		case 3:
			_, _ = fmt.Fprint(conn, "GET /kv/large HTTP/1.1\r\nHost: localhost\r\n\r\n")
		default:
			_, _ = fmt.Fprintf(conn, "GET /watch?key=quiet/%d HTTP/1.1\r\nHost: localhost\r\n\r\n", i)
			line, err := bufio.NewReaderSize(conn, 16).ReadString('\n')
			if err != nil || !strings.Contains(line, "200") {
				t.Fatalf("watch %d: %q, %v", i, line, err)
			}
		}
	}
	cr.done.Go(cr.trickle)
	return cr
}

// trickle sends a byte on each slow connection every second. The node closes some of them.
func (cr *crowd) trickle() {
	for tick, i := time.NewTicker(10*time.Millisecond), 0; ; i++ {
		for at := i % 100; at < len(cr.slow); at += 100 {
			_, _ = cr.slow[at].Write([]byte("v"))
		}
		select {
		case <-tick.C:
		case <-cr.stop:
			tick.Stop()
			return
		}
	}
}

func (cr *crowd) leave() {
	if cr.conns == nil {
		return
	}
	close(cr.stop)
	cr.done.Wait()
	for _, conn := range cr.conns {
		_ = conn.Close()
	}
	cr.conns = nil
}
