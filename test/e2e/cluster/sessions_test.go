//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A session that was made through /v1 depends on its node: when that is killed, the session ends
// and its lock is free. Sessions on other nodes, and those of the native API, go on.
func TestSessionsEndWhenTheirNodeIsKilled(t *testing.T) {
	harness.Parallel(t)
	c := three(t, "KONSUL_NODE_NAME", "host") // the same for all
	create := func(n *harness.Node) string {
		var out struct{ ID string }
		testkit.Eventually(t, "a session on "+n.Name, func() error {
			a, err := n.Do(testkit.Context(t), http.MethodPut, "/v1/session/create", []byte(`{"LockDelay":"0s"}`))
			if err != nil {
				return err
			}
			if a.Status != http.StatusOK { // the node registers itself soon after it has joined
				return a.Err()
			}
			return a.JSON(&out)
		})
		return out.ID
	}
	killed, other := c.Nodes[0], c.Nodes[1]
	lost, kept := create(killed), create(other)
	native, err := harness.AcrossElections(func(ctx context.Context) (string, error) {
		return killed.CreateSession(ctx, 0, 0)
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = harness.AcrossElections(func(ctx context.Context) (uint64, error) {
		return other.Acquire(ctx, "lock", lost, []byte("x"))
	})
	if err != nil {
		t.Fatal(err)
	}
	killed.Kill9()
	testkit.Eventually(t, "the end of the session", func() error {
		if _, err := other.Acquire(testkit.Context(t), "lock", kept, []byte("y")); err != nil {
			return fmt.Errorf("the lock of the killed node's session: %w", err)
		}
		return nil
	})
	for id, want := range map[string]int{lost: http.StatusNotFound, kept: http.StatusOK, native: http.StatusOK} {
		if _, err := harness.AcrossElections(func(ctx context.Context) (*harness.Response, error) {
			a, err := other.Get(ctx, "/sessions/"+id)
			if err != nil {
				return nil, err
			}
			return a, a.Want(want)
		}); err != nil {
			t.Error(err)
		}
	}
	killed.Start()
	c.WaitReady(testkit.Timeout)
	create(killed)
	c.SameDigest()
}
