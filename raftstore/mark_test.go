package raftstore_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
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
