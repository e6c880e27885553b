//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A follower is down until the log no longer has the entries that it needs. It catches up
// through a snapshot and has the same state. Then it gets the history from the others.
func TestAFollowerCatchesUpThroughASnapshot(t *testing.T) {
	harness.Parallel(t)
	writes := testkit.Size(8_000, 100_000)
	c := stable(t, "KONSUL_RAFT_SNAPSHOT_THRESHOLD", "2000", "KONSUL_RAFT_TRAILING_LOGS", "500",
		"KONSUL_RAFT_SNAPSHOT_INTERVAL", "1s")
	follower := c.Other(c.Leader())
	before := mustPut(t, follower, "before", "here")
	missed, err := follower.Status(testkit.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	follower.Kill9()
	mustPut(t, c.Leader(), "before", "overwritten")
	putMany(t, c, follower, writes)
	snapshotNow(t, c.Other(follower))
	testkit.Until(t, "a snapshot on the leader", func() bool { return snapshots(t, c.Leader()) > 0 })

	began := time.Now()
	follower.Start()
	follower.WaitReady(testkit.Timeout)
	d := c.SameDigest()
	t.Logf("%d writes missed from index %d; caught up in %s; %d records at index %d",
		writes, missed.AppliedIndex, time.Since(began).Round(time.Millisecond), d.Records, d.Index)
	if n := snapshots(t, follower); n == 0 {
		t.Error("the follower has no snapshot: it did not catch up through one")
	}
	if err := wantValue(follower, "many/0000000", value(0), 0); err != nil {
		t.Fatal(err)
	}
	hasThePast(t, follower, before)
	follower.Restart() // the installed snapshot must be durable
	follower.WaitReady(testkit.Timeout)
	c.SameDigest()
}

// hasThePast waits until a node has fetched the changes that a snapshot has skipped.
func hasThePast(t *testing.T, n *harness.Node, older uint64) {
	t.Helper()
	var entries []harness.Entry
	testkit.Eventually(t, "the history before the snapshot", func() (err error) {
		entries, err = n.List(testkit.Context(t), "", fmt.Sprintf("at=%d&consistency=stale", older))
		return err
	})
	if len(entries) != 1 || entries[0].Value != "here" {
		t.Errorf("index %d has %d keys, want only the first value of one: %.200s",
			older, len(entries), fmt.Sprint(entries))
	}
}

// value is large enough that the log does not fit in one segment of 32 MiB: truncated entries
// in the newest segment can still be read.
func value(i int) string { return fmt.Sprint("v", i, strings.Repeat(".", 6000)) }

// putMany writes n keys through the running nodes, each in its own log entry.
func putMany(t *testing.T, c *harness.Cluster, down *harness.Node, n int) {
	t.Helper()
	var wg sync.WaitGroup
	errs := make(chan error, 64)
	const writers = 64
	for w := range writers {
		node := c.Other(down)
		wg.Go(func() {
			for i := w; i < n; i += writers {
				if _, err := tryPut(node, fmt.Sprintf("many/%07d", i), value(i)); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	wg.Wait()
	select {
	case err := <-errs:
		t.Fatal(err)
	default:
	}
}

// snapshotNow requests a snapshot on the leader.
func snapshotNow(t *testing.T, n *harness.Node) {
	t.Helper()
	_, err := harness.AcrossElections(func(ctx context.Context) (struct{}, error) {
		a, err := n.Post(ctx, "/cluster/snapshot", struct{}{})
		if err == nil {
			err = a.Want(200)
		}
		return struct{}{}, err
	})
	require.NoError(t, err)
}

// snapshots returns the number of finished Raft snapshots on a node's disk.
func snapshots(t *testing.T, n *harness.Node) int {
	t.Helper()
	found := 0
	err := filepath.WalkDir(filepath.Join(n.DataDir, "snapshots"), func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Name() == "meta.json" && filepath.Ext(filepath.Dir(path)) != ".tmp" {
			found++
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
