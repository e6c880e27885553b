package raftstore_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// After a full backup from one node, all nodes keep the history for increments since it.
func TestABackupIsHeldOnEveryNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.History = mvcc.History{MinAge: 1, MinIndexes: 1, MaxIndexes: 10}
		})
		ctx := testkit.Context(t)
		leader := c.Leader()
		leader.MustPut("a", "1")
		full, _, err := c.Followers()[0].Store.Backup(ctx, io.Discard, raftstore.BackupOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 60 {
			leader.MustPut("a", fmt.Sprint(i))
		}
		for _, n := range c.Nodes {
			testkit.Eventually(t, "a snapshot", func() error {
				if n.Store.DB().Published() < full.Index+60 {
					return errors.New("not there yet")
				}
				return n.Store.Raft().Snapshot().Error()
			})
			if _, _, err := n.Store.Backup(ctx, io.Discard, raftstore.BackupOptions{Since: full.Index}); err != nil {
				t.Errorf("an increment since the full backup, from %s: %v", n.Store.NodeID(), err)
			}
			var compacted *mvcc.CompactedError
			_, _, err := n.Store.Backup(ctx, io.Discard, raftstore.BackupOptions{Since: 1})
			if !errors.As(err, &compacted) || compacted.Oldest > full.Index {
				t.Errorf("an increment since the first entry, from %s: %v", n.Store.NodeID(), err)
			}
		}
	})
}

// All nodes keep the history since the last continuous backup that is known to be saved, and no
// more.
func TestAChainIsHeldFromItsEnd(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.History = mvcc.History{MinAge: 1, MinIndexes: 1, MaxIndexes: 1}
		})
		save := func(n *raftstoretest.Node, since uint64, continuous bool) uint64 {
			t.Helper()
			h, _, err := n.Store.Backup(t.Context(), io.Discard, raftstore.BackupOptions{Since: since, Continuous: continuous})
			if err != nil {
				t.Fatalf("a backup since %d: %v", since, err)
			}
			return h.Index
		}
		wantFloor := func(when string, want uint64) {
			t.Helper()
			c.Leader().MustPut("a", when)
			for _, n := range c.Nodes {
				n.MustGet("a")
				if err := n.Store.Raft().Snapshot().Error(); err != nil || n.Store.DB().Floor() != want {
					t.Fatalf("%s: the floor of %s is %d, want %d: %v", when, n.Store.NodeID(), n.Store.DB().Floor(), want, err)
				}
			}
		}
		c.Leader().MustPut("a", "1")
		tip := save(c.Leader(), 0, true)
		wantFloor("after the full backup", tip)
		tip = save(c.Nodes[1], tip, true)
		save(c.Nodes[2], tip, true) // its upload fails
		wantFloor("after a lost increment", tip)

		manual := save(c.Leader(), 0, false)
		save(c.Leader(), 0, true)
		restarted := c.Followers()[0]
		restarted.Stop()
		restarted.Start()
		wantFloor("after other full backups and a restart", tip)
		save(restarted, save(restarted, tip, true), true)
		wantFloor("after the chain has passed a manual backup", manual)
	})
}

// Two clusters with the same id and the same indexes stand for a cluster and its copy.
func TestAnIncrementOfACopyIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fulls, increments [2]snapshot.Header
		for i := range 2 {
			n := raftstoretest.New(t, 1).Leader()
			var err error
			fulls[i], _, err = n.Store.Backup(t.Context(), io.Discard, raftstore.BackupOptions{})
			require.NoError(t, err)
			require.Equal(t, raftstoretest.ClusterID, fulls[i].ClusterID, "a backup before the leader has recorded the id")
			increments[i], _, err = n.Store.Backup(t.Context(), io.Discard, raftstore.BackupOptions{Since: fulls[i].Index})
			require.NoError(t, err)
		}
		names := []string{"full", "increment"}
		require.NoError(t, snapshot.CheckChain([]snapshot.Header{fulls[0], increments[0]}, names))
		require.ErrorContains(t, snapshot.CheckChain([]snapshot.Header{fulls[0], increments[1]}, names), "different copies")
	})
}
