package raftstore_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A snapshot that began before the fast-forward, and ends after it, would be raft's newest.
// The restore waits for a mutex, so the test runs in real time.
func TestASnapshotDoesNotOutliveTheJump(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	old := raftstoretest.New(t, 1).Nodes[0]
	for old.MustPut("a", "1") < testkit.Size[uint64](50, 300) {
	}
	full := raftstoretest.Save(t, old, 0)
	for name, whole := range map[string]bool{
		"one that is being written fails": false,
		"one that is whole ends first":    true,
	} {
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
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("k", "old")
		for _, n := range c.Nodes {
			require.NoError(t, n.Store.CutLog(t.Context()))
		}
		alone, _, resume := fastForwardAlone(t, c)
		alone.Rejoin()
		time.Sleep(2 * time.Second)
		wantStale(t, alone, "restored", nil)
		resume()
		wantRestored(t, c)
	})
}

// atEnd returns a reader of state that calls fn at the end. Raft's main goroutine reads it, so fn
// runs when the fast-forward is decided and not yet stored.
func atEnd(state io.Reader, fn func()) io.Reader { return io.MultiReader(state, endReader(fn)) }

type endReader func()

func (fn endReader) Read([]byte) (int, error) {
	fn()
	return 0, io.EOF
}

// beginRestore commits the restore of a backup in which k is "restored", and does not wait for the
// fast-forward.
func beginRestore(t *testing.T, leader *raftstoretest.Node) {
	t.Helper()
	leader.MustPut("k", "restored")
	saved := raftstoretest.Save(t, leader, 0)
	leader.MustPut("k", "replaced")
	_, err := leader.Store.Restore(within(t, 200*time.Millisecond), raftstoretest.Source(t, saved),
		raftstore.RestoreOptions{By: acl.Unrestricted("test")})
	require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
	require.NotZero(t, leader.Store.FSM().RestoreIndex())
}

// fastForwardAlone commits a restore, and isolates the leader when only it has fast-forwarded. It
// returns that node and the next leader. The other nodes do not fast-forward before resume is
// called or they restart.
func fastForwardAlone(t *testing.T, c *raftstoretest.Cluster) (alone, next *raftstoretest.Node, resume func()) {
	t.Helper()
	alone = c.Leader()
	var resumed atomic.Bool
	for _, n := range c.Followers() {
		n.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			if !resumed.Load() {
				return errors.New("held by the test")
			}
			return install(state)
		})
	}
	ended := make(chan struct{})
	end := sync.OnceFunc(func() { close(ended) })
	alone.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
		defer end()
		return install(atEnd(state, func() {
			alone.Isolate()
			time.Sleep(2 * alone.Config.Heartbeat) // it usually appends no entry after the snapshot
		}))
	})
	beginRestore(t, alone)
	<-ended
	require.NotZero(t, alone.Store.FSM().FastForwardedTo())
	return alone, c.Leader(alone), func() { resumed.Store(true) }
}

// wantRestored waits until the cluster accepts a write, and all running nodes have the backup.
func wantRestored(t *testing.T, c *raftstoretest.Cluster) {
	t.Helper()
	testkit.Eventually(t, "a write", func() error {
		_, err := c.Up()[0].Put("later", "v")
		return err
	})
	c.CheckEqual()
	require.Equal(t, "restored", c.Up()[0].MustGet("k"))
}

// A leader pauses just before raft.Restore. The next leader completes the restore and accepts a
// write, and the first one leads again when it continues.
func TestALateFastForwardKeepsAcknowledgedWrites(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		slow, next := c.Leader(), c.Followers()[0]
		resume, done := make(chan struct{}), make(chan error, 1)
		slow.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			select {
			case <-resume:
			case <-t.Context().Done():
			}
			err := install(state)
			done <- err
			return err
		})
		beginRestore(t, slow)
		err := slow.Store.AddNonvoter(t.Context(), "n4", "127.0.0.1:1")
		require.ErrorIs(t, err, raftstore.ErrNotReady, "a change of members before the fast-forward")
		c.MoveTo(next)
		wantRestored(t, c)
		c.MoveTo(slow)
		close(resume)
		<-done
		for _, n := range c.Nodes {
			require.Equal(t, "v", n.MustGet("later"), "%s has lost an acknowledged write", n.ID)
		}
	})
}

// Two leaders fast-forward to the same index, each in its term.
func TestANodeFollowsTheFastForwardOfALaterLeader(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		alone, _, resume := fastForwardAlone(t, c)
		resume()
		alone.Rejoin()
		wantRestored(t, c)
	})
}

// The majority is a node that has fast-forwarded, and one with a later term in its log that has
// not. Only the second can be elected, and the first cannot store its entries.
func TestAMajorityCompletesAFastForwardOfOneNode(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		alone, next, _ := fastForwardAlone(t, c)
		for _, n := range c.Nodes {
			n.Stop() // a node that starts does not know which of its entries are committed
		}
		alone.Rejoin()
		alone.Start()
		next.Start()
		wantRestored(t, c)
	})
}

// A node with an empty log would accept a leader's entries from index 1 on.
func TestNoEntryIsStoredBelowAFastForward(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		alone, _, _ := fastForwardAlone(t, c)
		alone.Stop()
		alone.Rejoin()
		alone.Start()
		time.Sleep(5 * time.Second)
		if first := alone.Store.FirstLogIndex(); first != 0 {
			require.Greater(t, first, alone.Store.FSM().RestoreIndex(),
				"it has acknowledged entries below its snapshot")
		}
	})
}

// Raft panics if it stops while it installs the snapshot.
func TestAStopWaitsForAFastForward(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		done := make(chan error, 1)
		n.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			err := install(atEnd(state, func() { time.Sleep(5 * time.Second) }))
			done <- err
			return err
		})
		beginRestore(t, n)
		require.NoError(t, n.Store.Close())
		require.NoError(t, <-done)
	})
}

// An entry waits and the followers are idle, but the next leader would have to begin again.
func TestALongFastForwardCausesNoElection(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader := c.Leader()
		term := leader.Store.Term()
		done := make(chan error, 1)
		leader.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			err := install(atEnd(state, func() {
				go leader.Store.ProposeTick()
				setFsync(leader, time.Second)
				time.Sleep(8 * time.Second)
				setFsync(leader, 0)
			}))
			done <- err
			return err
		})
		beginRestore(t, leader)
		require.NoError(t, <-done)
		wantRestored(t, c)
		require.Equal(t, term, c.Leader().Store.Term())
	})
}

// Raft's main goroutine is blocked while the leader reads its whole state.
func TestASlowFastForwardCausesNoElection(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader := c.Leader()
		term := leader.Store.Raft().CurrentTerm()
		blocked, resume := context.WithCancel(t.Context())
		defer resume()
		leader.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			return install(atEnd(state, func() { <-blocked.Done() }))
		})
		beginRestore(t, leader)
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			require.Equal(t, "restored", n.MustGet("k"))
		}
		resume()
		wantRestored(t, c)
		require.Equal(t, term, c.Leader().Store.Raft().CurrentTerm())
	})
}
