//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func anyFault(t testing.TB, c *harness.Cluster) {
	t.Helper()
	switch rand.IntN(5) {
	case 0:
		killLeader(t, c)
	case 1:
		transferLeader(t, c)
	case 2: // any node, for a short time: delays messages, mostly without an election
		n := c.Other()
		n.Pause()
		harness.Hold(t.Context(), time.Duration(50+rand.IntN(500))*time.Millisecond)
		n.Resume()
	default:
		pauseLeader(t, c)
	}
}

func pauseLeader(t testing.TB, c *harness.Cluster) {
	t.Helper()
	n := c.Leader()
	n.Pause()
	harness.Hold(t.Context(), time.Duration(200+rand.IntN(3000))*time.Millisecond)
	n.Resume()
}

func killLeader(t testing.TB, c *harness.Cluster) {
	t.Helper()
	n := c.Leader()
	n.Kill9()
	harness.Hold(t.Context(), time.Duration(rand.IntN(2000))*time.Millisecond)
	n.Start()
	n.WaitReady(testkit.Timeout)
}

func transferLeader(t testing.TB, c *harness.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	a, err := c.Other().Post(ctx, "/cluster/transfer", struct{}{})
	if err != nil {
		t.Logf("transfer: %v", err) // the node may have been resumed just before
		return
	}
	if a.Status >= 500 && a.Status != 503 && a.Status != 504 {
		t.Errorf("transfer: %v", a.Err())
	}
}

// A leader that was paused while another one was elected must not serve outdated data. It gets
// requests at the moment it resumes, over many open connections. An answer from the old
// leader's own state alone would be immediate.
func TestAResumedLeaderServesNothingStale(t *testing.T) {
	harness.Parallel(t)
	c := three(t)
	for round := range testkit.Size(4, 30) {
		old := c.Leader()
		key := fmt.Sprintf("stale/%d", round)
		mustPut(t, old, key, "old")
		warm(t, old, key)
		old.Pause()
		harness.Hold(t.Context(), time.Duration(200+rand.IntN(800))*time.Millisecond)
		early := readers(old, key, 8) // they wait in the socket buffers during the pause
		harness.Hold(t.Context(), time.Duration(800+rand.IntN(testkit.Size(2000, 4200)))*time.Millisecond)
		index := writeElsewhere(t, c, old, key)
		written := time.Now()
		// These wait in the buffers too. Sent after Resume, they would often arrive after the old
		// leader has stepped down.
		late := readers(old, key, 8)
		harness.Hold(t.Context(), 100*time.Millisecond)
		old.Resume()
		if n := judge(t, early, written, index) + judge(t, late, written, index); n == 0 {
			t.Errorf("round %d: no read was answered", round)
		}
		old.WaitReady(testkit.Timeout)
	}
}

// answer is the result of one linearizable read and the time of the request.
type answer struct {
	asked time.Time
	entry harness.Entry
	err   error
}

// readers starts n readers of key that repeat the read until they get the new value or time
// out.
func readers(node *harness.Node, key string, n int) chan answer {
	out := make(chan answer, 1<<16)
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	left := make(chan struct{}, n)
	for range n {
		go func() {
			defer func() { left <- struct{}{} }()
			for again := 0; ctx.Err() == nil && again < 50; {
				asked := time.Now()
				e, err := node.Read(ctx, key, "")
				out <- answer{asked, e, err}
				if e.Value == "new" {
					again++
				}
				if err != nil {
					harness.Hold(ctx, 5*time.Millisecond)
				}
			}
		}()
	}
	go func() {
		for range n {
			<-left
		}
		cancel()
		close(out)
	}()
	return out
}

// judge counts the answers. The test fails if a read that started after the new value was
// acknowledged returns the old one. (An earlier read may return either.)
func judge(t *testing.T, answers chan answer, written time.Time, index uint64) (good int) {
	t.Helper()
	for a := range answers {
		if a.err != nil {
			continue
		}
		if a.asked.After(written) && (a.entry.Value != "new" || a.entry.ModifyIndex != index) {
			t.Fatalf("asked %s after the new value was acknowledged at %d, the old leader said %q at %d",
				a.asked.Sub(written), index, a.entry.Value, a.entry.ModifyIndex)
		}
		good++
	}
	return good
}

// warm opens connections to the node, so that the reads after the pause do not wait for new
// ones.
func warm(t *testing.T, n *harness.Node, key string) {
	t.Helper()
	for a := range oneReadEach(n, key, 16) {
		if a.err != nil {
			t.Fatal(a.err)
		}
	}
}

// oneReadEach sends one read on each of n connections at once.
func oneReadEach(node *harness.Node, key string, n int) chan answer {
	out := make(chan answer, n)
	done := make(chan struct{}, n)
	for range n {
		go func() {
			e, err := harness.AcrossElections(func(ctx context.Context) (harness.Entry, error) {
				return node.Read(ctx, key, "")
			})
			out <- answer{time.Now(), e, err}
			done <- struct{}{}
		}()
	}
	for range n {
		<-done
	}
	close(out)
	return out
}

// writeElsewhere writes the new value through the running nodes.
func writeElsewhere(t *testing.T, c *harness.Cluster, not *harness.Node, key string) (index uint64) {
	t.Helper()
	testkit.Eventually(t, "a write through the new leader", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		w, err := c.Other(not).Put(ctx, key, []byte("new"), "")
		index = w.ModifyIndex
		return err
	})
	return index
}
