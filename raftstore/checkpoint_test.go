package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// While the engine shows entries that raft has yet to apply again, no checkpoint is taken. It
// would have the engine's index, but raft's older configuration, and the next start would not
// look for the changes in between: here a voter would forget the other.
func TestACheckpointHasTheConfigurationOfItsIndex(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		dir := n.Config.DataDir
		n.MustPut("a", "v")
		n.Stop() // takes a checkpoint: the only member is n1
		old, err := os.ReadFile(filepath.Join(dir, "checkpoint.json"))
		if err != nil {
			t.Fatal(err)
		}
		n.Start()
		c.Leader()
		other := joiner(t, "n2", raftstoretest.ClusterID)
		ctx := testkit.Context(t)
		if err := n.Store.AddNonvoter(ctx, other.ID, other.Store.Addr()); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the new node to be ready", func() error { return other.Store.Ready(ctx) })
		if err := n.Store.Promote(ctx, other.ID); err != nil {
			t.Fatal(err)
		}
		n.MustPut("b", "v")
		n.Stop()
		other.Stop()
		// A crash between MakeDurable (for a snapshot or a checkpoint) and the next step.
		write(t, filepath.Join(dir, "checkpoint.json"), string(old))

		n.Start() // alone: there is no leader, nothing is applied again
		if members := n.Store.Servers(); len(members) != 2 {
			t.Fatalf("members %v", members)
		}
		n.Store.AgeCheckpoint() // a minute without the other node
		time.Sleep(2500 * time.Millisecond)
		n.Stop()

		n.Start()
		members := n.Store.Servers()
		if len(members) != 2 {
			t.Errorf("members %v", members)
		}
		time.Sleep(2 * time.Second)
		if n.Store.IsLeader() {
			index, err := n.Put("c", "by a minority")
			t.Errorf("one of two nodes leads alone, and acknowledges entry %d (%v)", index, err)
		}
	})
}

// The engine subtracts the keys of a deleted prefix from its count in the background.
func TestACheckpointHasTheCountsOfItsIndex(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Leader()
		apply := func(ops ...*command.Op) {
			if _, err := n.Store.Apply(t.Context(), raftstore.Own("test", &command.Txn{Then: ops})); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 20 {
			var ops []*command.Op
			for j := range 1000 {
				ops = append(ops, fsmtest.Set(fmt.Sprintf("old/%d/%d", i, j), "v"))
			}
			apply(ops...)
		}
		apply(fsmtest.DeletePrefix("old/"))
		if err := n.Store.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		n.Stop()
		n.Start()
		c.Leader().MustPut("new", "v")
		backups := n.Store.Backups()
		if h, _, err := backups.Backup(t.Context(), io.Discard, raftstore.BackupOptions{}); err != nil || h.Keys != 1 {
			t.Errorf("the header of a backup has %d keys, want 1: %v", h.Keys, err)
		}
	})
}

// The engine drops old versions up to the newest snapshot. If that snapshot is lost, and no
// checkpoint has followed it, the replay starts at a state that the engine no longer has.
func TestAStartDoesNotReplayBelowTheWatermark(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, snapshots := range map[string]int{"from the first entry": 1, "from an older snapshot": 2} {
		bubble.Run(t, name, func(t *testing.T) {
			n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
				cfg.History = mvcc.History{NoWatermarkDelay: true}
				cfg.SnapshotRetention = 2
			}).Nodes[0]
			var newest uint64
			for range snapshots {
				for i := range 5 {
					n.MustPut("k", fmt.Sprint(i))
				}
				require.NoError(t, n.Store.TakeSnapshot(t.Context()))
				newest = n.Store.SnapshotIndex()
			}
			require.NoError(t, restart(t, n, func(dir string) {
				remove(t, glob(t, dir, fmt.Sprintf("snapshots/*-%d-*", newest))[0])
				remove(t, filepath.Join(dir, startup.CheckpointFile))
			}))
			require.Equal(t, "4", n.MustGet("k"))
		})
	}
}

// After a restore, checkpoints do not raise the GC watermark until the next snapshot.
func TestGarbageIsCollectedAfterARestore(t *testing.T) {
	testkit.Long(t)
	for name, onRequest := range map[string]bool{"on request": true, "scheduled": false} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
					cfg.MaintenanceInterval = time.Minute
					cfg.History.NoWatermarkDelay = true
				}).Leader()
				value := make([]byte, 300_000)
				_, _ = rand.Read(value)
				n.MustPut("k", string(value))
				restore(t, n, raftstoretest.Save(t, n, 0))
				n.MustPut("k", "small")
				time.Sleep(time.Second) // the history reads the old value
				if onRequest {
					_, err := n.Store.CollectGarbage(t.Context())
					require.NoError(t, err)
				} else {
					time.Sleep(12 * time.Minute)
				}
				usage, err := n.Store.DB().Usage()
				require.NoError(t, err)
				require.Less(t, usage.VLog, int64(len(value)))
			})
		})
	}
}
