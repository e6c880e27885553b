//go:build e2e

package cluster

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

// Watchers that lag behind the recent changes in memory each read their own copy from the history.
// While their clients do not read, these copies use a limited part of a node's memory, which is
// free again afterwards.
func BenchmarkLaggingWatchersDoNotFillTheMemory(b *testing.B) {
	const watchers, values = 600, 200 // 40 MB: more than the recent changes hold
	n := harness.Start(b, harness.Options{Nodes: 1}).Nodes[0]
	from := mustPut(b, n, "first", "")
	putLarge(b, n, values)
	end := putLarge(b, n, values)
	before, peak := n.Memory(), int64(0)
	var conns []net.Conn
	for i := 0; i < watchers+100 && peak-before < 1<<30; i++ {
		if i < watchers {
			conns = append(conns, idleConn(b, n, fmt.Sprint("slow/&from=", from), 4096))
		} else {
			harness.Hold(b.Context(), 20*time.Millisecond)
		}
		peak = max(peak, n.Memory())
	}
	b.Logf("%d watchers take %d MiB", len(conns), (peak-before)>>20)
	if peak-before > 700<<20 {
		b.Fatal("want at most 700 MiB, garbage included")
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
	if got := len(follow(b, "a watcher that reads", "slow/", from, n).upTo(b, end)); got != 2*values {
		b.Errorf("%d events, want %d", got, 2*values)
	}
}
