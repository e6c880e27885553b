package snapstore

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// state is a snapshot of one byte.
type state struct{}

func (state) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write([]byte{1}); err != nil {
		return err
	}
	return sink.Close()
}
func (state) Release() {}

// A snapshot of a state that was replaced fails. One that is complete ends before the state is
// replaced.
func TestASnapshotOfAReplacedState(t *testing.T) {
	s, err := Open(Options{Retain: 1, Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	persist := func(snap raft.FSMSnapshot) error {
		_, trans := raft.NewInmemTransport("here")
		sink, err := s.Create(1, 1, 1, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		return snap.Persist(sink)
	}
	old := s.Begin(state{})
	s.Replacing()
	if err := persist(old); !errors.Is(err, errReplaced) {
		t.Errorf("a snapshot of the old state: %v", err)
	}
	old.Release()

	complete := s.Begin(state{})
	if err := persist(complete); err != nil {
		t.Fatal(err)
	}
	if s.replaced.ending.TryLock() {
		t.Fatal("the state can be replaced before raft has recorded the snapshot")
	}
	complete.Release()
	s.Replacing() // does not wait
}

// Raft's store would list such a snapshot as the older one, and a start would not find the log that
// continues from the other.
func TestALaterSnapshotOfAnEarlierTermIsRefused(t *testing.T) {
	s, err := Open(Options{DataDir: t.TempDir(), Retain: 1, Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	persist := func(index, term uint64) error {
		_, trans := raft.NewInmemTransport("here")
		sink, err := s.Create(1, index, term, raft.Configuration{}, 1, trans)
		if err != nil {
			return err
		}
		return sink.Close()
	}
	if err := persist(10, 3); err != nil {
		t.Fatal(err)
	}
	if err := persist(11, 2); err == nil {
		t.Error("a snapshot of an earlier term was accepted")
	}
	// A leader sends its fast-forward until the follower accepts it.
	if err := persist(10, 2); err != nil || s.TermAt(10) != 3 {
		t.Errorf("a snapshot at the same index has term %d: %v", s.TermAt(10), err)
	}
	if err := persist(12, 3); err != nil {
		t.Error(err)
	}
}

// Raft lists only as many snapshots as it retains, and an operator may have lowered that number.
func TestASnapshotBeyondTheRetentionIsNotDamaged(t *testing.T) {
	s, err := Open(Options{DataDir: t.TempDir(), Retain: 1, Logger: hclog.NewNullLogger()})
	require.NoError(t, err)
	_, trans := raft.NewInmemTransport("here")
	sink, err := s.Create(1, 10, 1, raft.Configuration{}, 1, trans)
	require.NoError(t, err)
	w, err := snapshot.NewWriter(sink, snapshot.Header{ClusterID: "test", Index: 10})
	require.NoError(t, err)
	_, err = w.Close()
	require.NoError(t, err)
	require.NoError(t, sink.Close())

	damaged, _, err := s.Unlisted(nil)
	require.NoError(t, err)
	require.Empty(t, damaged)
}

// A node that joins asks for the term of its last entry while it receives its first snapshot. A
// leader lists its snapshots for a follower while it writes the next one.
func TestASnapshotInProgressCausesNoWarning(t *testing.T) {
	log := new(testkit.Log)
	s, err := Open(Options{
		DataDir: t.TempDir(),
		Retain:  1,
		Logger:  hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: log}),
	})
	require.NoError(t, err)
	_, trans := raft.NewInmemTransport("here")
	sink, err := s.Create(1, 10, 3, raft.Configuration{}, 1, trans)
	require.NoError(t, err)
	require.Zero(t, s.TermAt(10))
	list, err := s.List()
	require.NoError(t, err)
	require.Empty(t, list)
	require.NoError(t, sink.Close())
	require.EqualValues(t, 3, s.TermAt(10))
	require.Empty(t, log.String())
}
