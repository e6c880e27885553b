package raftstore_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A snapshot that began before the fast-forward, and ends after it, would be raft's newest.
// The restore waits for a mutex, so the test runs in real time.
func TestASnapshotDoesNotOutliveTheJump(t *testing.T) {
	t.Parallel()
	old := raftstoretest.New(t, 1).Nodes[0]
	for old.MustPut("a", "1") < testkit.Size[uint64](50, 300) {
	}
	full := raftstoretest.Save(t, old, 0)
	for name, whole := range map[string]bool{"one that is being written fails": false, "one that is whole ends first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := raftstoretest.New(t, 1).Nodes[0]
			n.MustPut("b", "2")
			snap, err := n.Store.BeginSnapshot()
			if err != nil {
				t.Fatal(err)
			}
			var released atomic.Bool
			if whole {
				if err := snap.Persist(discardSink{}); err != nil {
					t.Fatal(err)
				}
				go func() {
					time.Sleep(time.Second)
					released.Store(true)
					snap.Release()
				}()
			}
			index := restore(t, n, full)
			if whole != released.Load() {
				t.Errorf("jumped when it was released: %v", released.Load())
			}
			if !whole {
				if err := snap.Persist(discardSink{}); err == nil {
					t.Error("it is a snapshot of the state before")
				}
				snap.Release()
			}
			if after := n.MustPut("c", "3"); after <= index {
				t.Errorf("a write after it has index %d, restored at %d", after, index)
			}
			if err := n.Store.Raft().Snapshot().Error(); err != nil {
				t.Errorf("the next one: %v", err)
			}
		})
	}
}

type discardSink struct{}

func (discardSink) Write(b []byte) (int, error) { return len(b), nil }
func (discardSink) Close() error                { return nil }
func (discardSink) ID() string                  { return "discarded" }
func (discardSink) Cancel() error               { return nil }

// The leader is cut off when only it has fast-forwarded. It returns before the next leader has,
// whose newest snapshot is from before the restore.
func TestAnOlderSnapshotDoesNotUndoTheJump(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var old atomic.Pointer[raftstoretest.Node]
		var jumped atomic.Bool
		resume := make(chan struct{})
		release := sync.OnceFunc(func() { close(resume) })
		defer release()
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.Logger = afterRestore(func() {
				if !jumped.Swap(true) {
					old.Load().Isolate()
				}
			})
			cfg.BeforeApply(func() {
				if jumped.Load() {
					<-resume // the next leader is not ready, so it does not fast-forward
				}
			})
		})
		leader := c.Leader()
		old.Store(leader)
		leader.MustPut("k", "restored")
		saved := raftstoretest.Save(t, leader, 0)
		leader.MustPut("k", "replaced")
		for _, n := range c.Nodes {
			_, err := n.Store.DropHistory(t.Context())
			require.NoError(t, err)
		}
		_, err := leader.Store.Restore(within(t, 3*time.Second), raftstoretest.Source(t, saved), raftstore.RestoreOptions{})
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)

		leader.Rejoin()
		time.Sleep(2 * time.Second)
		wantStale(t, leader, "restored", nil)
		release()
		testkit.Eventually(t, "a write", func() error {
			_, err := leader.Put("later", "v")
			return err
		})
		require.Equal(t, "restored", leader.MustGet("k"))
		c.CheckEqual()
	})
}

func TestAStopWaitsForAFastForward(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		n.MustPut("a", "1")
		done := make(chan error, 1)
		n.Store.DelayFastForwards(2*n.Config.Heartbeat, done)
		restore(t, n, raftstoretest.Save(t, n, 0))
		require.Empty(t, done, "the restore has waited for the entry")
		require.NoError(t, n.Store.Close())
		require.NoError(t, <-done)
	})
}
