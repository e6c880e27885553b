//go:build e2e

package cluster

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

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
