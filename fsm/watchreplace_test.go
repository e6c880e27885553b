package fsm_test

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// laggingFollower returns a leader at index 3 and a follower at index 1.
func laggingFollower(t *testing.T) (leader, follower *Machine) {
	t.Helper()
	leader, follower = New(t), New(t)
	follower.Txn(Set("k", "v"))
	for range 3 {
		leader.Txn(Set("k", "v"))
	}
	return leader, follower
}

// restoreBackup restores a backup of the machine's own state, and returns the index of the restore.
func restoreBackup(t *testing.T, m *Machine) uint64 {
	t.Helper()
	var b bytes.Buffer
	_, _, err := m.Backup(t.Context(), &b, 0, nil)
	require.NoError(t, err)
	for _, s := range restoreSteps("r", b.Bytes()) {
		m.Do(Command{Type: command.Type_TYPE_RESTORE, Message: s})
	}
	require.NotZero(t, m.RestoreIndex())
	return m.RestoreIndex()
}

func nextError(t *testing.T, sub *fsm.Subscription) error {
	t.Helper()
	_, _, err := sub.Next(testkit.Context(t))
	return err
}

func TestASnapshotDoesNotResetSubscriptions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, m := laggingFollower(t)
		busy, waiting := subscribe(t, m, fsm.Filter{}, 0), subscribe(t, m, fsm.Filter{}, 1)
		ahead := subscribe(t, m, fsm.Filter{}, 3)
		require.NoError(t, m.Restore(persist(t, leader).Reader()))
		require.ErrorIs(t, nextError(t, busy), fsm.ErrGap)
		require.ErrorIs(t, nextError(t, waiting), fsm.ErrGap)

		leader.Txn(Set("k", "v"))
		m.ApplyBatch(leader.Log[3:])
		events, _ := next(t, ahead)
		require.Len(t, events, 1)
		require.EqualValues(t, 4, events[0].Index)

		_, err := m.Subscribe(fsm.Filter{}, 1)
		require.ErrorIs(t, err, fsm.ErrGap)
		time.Sleep(10 * time.Second) // a client that knows no other node must read again in the end
		_, err = m.Subscribe(fsm.Filter{}, 1)
		require.ErrorIs(t, err, mvcc.ErrCompacted)
	})
}

func TestARestoreResetsSubscriptions(t *testing.T) {
	leader, m := laggingFollower(t)
	atLeader, before := subscribe(t, leader, fsm.Filter{}, 3), subscribe(t, m, fsm.Filter{}, 1)
	restored := restoreBackup(t, leader)
	require.ErrorIs(t, nextError(t, atLeader), fsm.ErrReset)

	// The follower receives the restore and a later write in a snapshot.
	after := subscribe(t, m, fsm.Filter{}, restored)
	leader.Txn(Set("k", "v"))
	require.NoError(t, m.Restore(persist(t, leader).Reader()))
	require.ErrorIs(t, nextError(t, before), fsm.ErrReset)
	require.ErrorIs(t, nextError(t, after), fsm.ErrGap)
	_, err := m.Subscribe(fsm.Filter{}, 1)
	require.ErrorIs(t, err, mvcc.ErrCompacted)

	// The next snapshot has the same restore, which is no reason for another reset.
	later := subscribe(t, m, fsm.Filter{}, m.DB.Published())
	leader.Txn(Set("k", "v"))
	require.NoError(t, m.Restore(persist(t, leader).Reader()))
	require.ErrorIs(t, nextError(t, later), fsm.ErrGap)
}

// during runs a function when the snapshot is first read.
type during struct {
	io.ReadCloser
	once sync.Once
	fn   func()
}

func (d *during) Read(b []byte) (int, error) {
	d.once.Do(d.fn)
	return d.ReadCloser.Read(b)
}

// Watchers wait while the state is being replaced. Events could be of either state, and callers of
// a WaitChange that returned at once would call it again in a busy loop.
func TestWatchersWaitWhileTheStateIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, m := laggingFollower(t)
		var sub *fsm.Subscription
		woken := make(chan error, 1)
		err := m.Restore(&during{ReadCloser: persist(t, leader).Reader(), fn: func() {
			sub = subscribe(t, m, fsm.Filter{}, 0)
			idle(t, sub)
			go func() { woken <- m.WaitChange(t.Context(), 1, fsm.Filter{}) }()
			synctest.Wait()
			require.Empty(t, woken, "WaitChange has returned before the state was replaced")
		}})
		require.NoError(t, err)
		require.NoError(t, <-woken)
		require.ErrorIs(t, nextError(t, sub), fsm.ErrGap)
	})
}

// A wait that ends before its search of the history must not look like one without a change.
func TestAnIncompleteSearchIsReported(t *testing.T) {
	m := New(t)
	m.SetRing(1, 1<<20)
	m.Txn(Set("a", "v"))
	m.Txn(Set("b", "v"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 30 { // the search may still get a slot, and then it finds the change
		if err := m.WaitChange(ctx, 0, fsm.Filter{Prefix: []byte("a")}); err != nil {
			require.ErrorIs(t, err, fsm.ErrUnsearched)
		}
	}
}
