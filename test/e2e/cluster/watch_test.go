//go:build e2e

package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func status(err error) int {
	if e := (*harness.APIError)(nil); errors.As(err, &e) {
		return e.Status
	}
	return 0
}

// A blocking read ends only when the data it covers changes.
func TestBlockingReads(t *testing.T) {
	harness.Parallel(t)
	blockingReadsScenario(t)
}

func BenchmarkBlockingReads(b *testing.B) { blockingReadsScenario(b) }

func blockingReadsScenario(t testing.TB) {
	c := stable(t)
	last := mustPut(t, c.Nodes[0], "b/key", "1")
	for _, n := range c.Nodes {
		got, index := make(chan error, 1), last
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
			defer cancel()
			e, err := n.Read(ctx, "b/key", fmt.Sprintf("index=%d&wait=5m", index))
			if err == nil && (e.ModifyIndex <= index || e.Value == "1") {
				err = fmt.Errorf("woke with %+v", e)
			}
			got <- err
		}()
		mustPut(t, n, "b/other", "x")
		select {
		case err := <-got:
			t.Fatalf("%s: ended without a change: %v", n.Name, err)
		case <-time.After(300 * time.Millisecond):
		}
		last = mustPut(t, c.Other(n), "b/key", n.Name)
		if err := <-got; err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
	begin := time.Now()
	if _, err := c.Nodes[1].Read(testkit.Context(t), "b/key", fmt.Sprintf("index=%d&wait=1s", last)); err != nil {
		t.Fatal(err)
	}
	d := time.Since(begin)
	testkit.AtMost(t, "duration of a wait of 1s", d, 5*time.Second)
	if d < 900*time.Millisecond {
		t.Errorf("a wait of 1s took %s", d)
	}
}
