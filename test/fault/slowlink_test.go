//go:build e2e

package fault

import (
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A follower was down while large values were written, and the missing entries take longer to
// send than the timeout of one message. It catches up. In the meantime leadership is not
// transferred to it, and writes continue after each attempt.
func TestAFollowerBehindASlowLinkCatchesUp(t *testing.T) {
	testkit.Long(t)
	slowLinkScenario(t)
}

func BenchmarkAFollowerBehindASlowLinkCatchesUp(b *testing.B) { slowLinkScenario(b) }

func slowLinkScenario(t testing.TB) {
	w := harness.NewNetwork(t, 3)
	c := harness.Start(t, w.Options())
	l, f, _ := roles(c)
	leader, follower := c.Nodes[l], c.Nodes[f]
	id := follower.ID()
	follower.Stop()
	put := func() {
		t.Helper()
		begin := time.Now()
		_, err := leader.Put(testkit.Context(t), "large", []byte(harness.Text(400_000)), "")
		must(t, err)
		testkit.AtMost(t, "duration of a write", time.Since(begin), 5*time.Second)
	}
	for range 30 { // 12 MB take 16 s at 6 Mbit/s
		put()
	}
	must(t, sh("tc qdisc add dev %s root tbf rate 6mbit burst 64kb latency 100ms", w.Name(f)))
	follower.Start()
	for range 3 {
		begin := time.Now()
		a, err := leader.Post(testkit.Context(t), "/cluster/transfer", map[string]string{"to": id})
		must(t, err)
		testkit.AtMost(t, "time until a transfer is refused", time.Since(begin), 10*time.Second)
		if err := a.Want(503); err != nil {
			t.Error(err)
		}
		put()
	}
	must(t, follower.TryReady(2*time.Minute))
	c.SameDigest()
}
