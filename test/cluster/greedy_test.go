//go:build cluster

package cluster

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Unfinished bodies of 8 MiB use a limited part of a node's memory, and other requests are
// served.
func TestUnfinishedBodiesDoNotFillTheMemory(t *testing.T) {
	testkit.Perf(t)
	harness.Parallel(t)
	const clients, size = 40, 8 << 20
	n := harness.Start(t, harness.Options{Nodes: 1}).Nodes[0]
	mustPut(t, n, "a", "before")
	before := n.Memory()
	body := bytes.Repeat([]byte(" "), size-1)
	var sent sync.WaitGroup
	for range clients {
		conn, err := net.Dial("tcp", n.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetWriteDeadline(time.Now().Add(30 * time.Second))
		sent.Go(func() { // an error means that the node refused the request early
			_, _ = fmt.Fprintf(conn, "POST /txn HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", size, body)
		})
	}
	sent.Wait()
	testkit.AtMost(t, "bytes of memory for unfinished bodies", n.Memory()-before, clients*size*3/4)
	mustPut(t, n, "a", "after")
	if err := wantValue(n, "a", "after", 0); err != nil {
		t.Error(err)
	}
}

// Watchers that lag behind the recent changes in memory each read their own copy from the history.
// While their clients do not read, these copies use a limited part of a node's memory, which is
// free again afterwards.
func TestLaggingWatchersDoNotFillTheMemory(t *testing.T) {
	testkit.PerfOnly(t)
	const watchers, values = 600, 200 // 40 MB: more than the recent changes hold
	n := harness.Start(t, harness.Options{Nodes: 1}).Nodes[0]
	from := mustPut(t, n, "first", "")
	putLarge(t, n, values)
	end := putLarge(t, n, values)
	before, peak := n.Memory(), int64(0)
	var conns []net.Conn
	for i := 0; i < watchers+100 && peak-before < 1<<30; i++ {
		if i < watchers {
			conns = append(conns, idleConn(t, n, fmt.Sprint("slow/&from=", from), 4096))
		} else {
			harness.Hold(t.Context(), 20*time.Millisecond)
		}
		peak = max(peak, n.Memory())
	}
	t.Logf("%d watchers take %d MiB", len(conns), (peak-before)>>20)
	if peak-before > 700<<20 {
		t.Fatal("want at most 700 MiB, garbage included")
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
	if got := len(follow(t, "a watcher that reads", "slow/", from, n).upTo(t, end)); got != 2*values {
		t.Errorf("%d events, want %d", got, 2*values)
	}
}
