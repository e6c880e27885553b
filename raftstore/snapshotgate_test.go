package raftstore

import (
	"errors"
	"io"
	"math"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// gateWithLargeTables returns the gate of a node whose tables are larger than any disk.
func gateWithLargeTables(t *testing.T, write func(io.Writer) error) *snapshotGate {
	t.Helper()
	log := hclog.NewNullLogger()
	return &snapshotGate{
		disk: newDiskWatch(t.TempDir(), 1, 1, log), log: log, write: write, loan: func() int64 { return 0 },
		maxBytes: func() int64 { return math.MaxInt64 }, compacting: func() bool { return false },
	}
}

func TestATrialRunDecidesAboutASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		trials, taken := 0, 0
		result := ErrDiskFull
		g := gateWithLargeTables(t, func(io.Writer) error { trials++; return result })
		take := func() error { taken++; return nil }

		require.ErrorIs(t, g.Run(take), ErrDiskFull)
		require.ErrorIs(t, g.Run(take), ErrDiskFull)
		require.Equal(t, 1, trials, "the second attempt is within the pause")
		g.allowTrial()
		require.ErrorIs(t, g.Run(take), ErrDiskFull)
		require.Equal(t, 2, trials)
		require.Zero(t, taken)
		require.True(t, g.postponed.Load())

		result = nil
		time.Sleep(trialPause)
		require.NoError(t, g.Run(take))
		require.Equal(t, 1, taken)
		require.False(t, g.postponed.Load())
	})
}

func TestASnapshotEndsBeforeWritesAreRefused(t *testing.T) {
	g := gateWithLargeTables(t, func(io.Writer) error { return nil })
	err := g.Run(func() error {
		require.NoError(t, g.Grow(100))
		g.disk.measured.Store(&diskState{free: g.disk.minFree + snapshotMargin/2})
		require.Error(t, g.Grow(100))
		return errors.New("the text that Raft makes of it")
	})
	require.ErrorIs(t, err, ErrDiskFull)
}

func TestWritesResumeWhenALoanReturnsLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDiskWatch(t.TempDir(), 256, 88, hclog.NewNullLogger())
		acceptsAt := func(free int64) bool {
			d.measured.Store(new(d.nextState(free)))
			return !d.belowMinimum()
		}
		require.False(t, acceptsAt(230), "a start with the loan of the last run")
		require.False(t, acceptsAt(240))
		require.True(t, acceptsAt(300))

		d.loan.Store(70)
		d.temp.begin(300)
		d.temp.add(70)
		d.temp.end()
		require.True(t, acceptsAt(230))
		time.Sleep(2 * releaseDelay)
		require.False(t, acceptsAt(230))
		require.True(t, acceptsAt(300))

		require.False(t, acceptsAt(230))
		require.False(t, acceptsAt(300), "without a loan, writes need the margin")
		require.True(t, acceptsAt(320))
	})
}

func TestTemporarySpaceCountsUntilItIsFreed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var l tempSpace
		l.begin(1000)
		l.add(400)
		require.EqualValues(t, 400, l.outstanding(500), "the space of other writers does not count")
		l.end()
		require.EqualValues(t, 100, l.outstanding(900))
		require.EqualValues(t, 100, l.outstanding(200), "space that was freed does not count again")
		time.Sleep(2 * releaseDelay)
		require.Zero(t, l.outstanding(900))
	})
}

func TestALeadersSnapshotThatCannotFitIsNotRead(t *testing.T) {
	s := &Store{node: &node{fsm: new(fsm.FSM), disk: newDiskWatch(t.TempDir(), 1, 1, hclog.NewNullLogger())}}
	err := s.readReceived(&raft.InstallSnapshotRequest{LastLogIndex: 7, Size: 1 << 55},
		iotest.ErrReader(io.ErrUnexpectedEOF))
	require.ErrorIs(t, err, ErrDiskFull)
}

func TestTheLastWritesDuringACompactionAreForRenewals(t *testing.T) {
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	require.NoError(t, err)
	defer db.Close()
	g := &diskGuard{node: &node{db: db, disk: newDiskWatch(t.TempDir(), 1, 1, hclog.NewNullLogger())}}
	admits := func(kind command.Type, m proto.Message) bool {
		entry, err := command.Encode(&command.Header{}, kind, m)
		require.NoError(t, err)
		return g.admit(entry) == nil
	}
	for left, want := range map[int64][]bool{
		leftForDeletions:    {true, true, true},
		leftForRenewals:     {false, true, true},
		leftForRenewals - 1: {false, false, true},
	} {
		g.disk.writesLeft = func() int64 { return left }
		require.Equal(t, want, []bool{
			admits(command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{{Kind: command.Op_SET, Key: []byte("a")}}}),
			admits(command.Type_TYPE_TXN, &command.Txn{
				Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte("a")}},
			}),
			admits(command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "s"}),
		}, "%d bytes are left", left)
		deletion := &command.Txn{Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte("a")}}}
		require.Equal(t, want[1], admits(command.Type_TYPE_BULK, &command.Bulk{Parts: []*command.Txn{deletion}}))
	}
}

func TestSnapshotsComeEarlyBeforeTheDiskCausesAWarning(t *testing.T) {
	const data = 1 << 30
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	require.NoError(t, err)
	defer db.Close()
	n := &node{db: db, disk: newDiskWatch(t.TempDir(), 1, 1, hclog.NewNullLogger())}
	n.disk.data.Store(data)
	for aboveWarning, want := range map[int64]bool{data / 2: false, data / 8: true, -data: true} {
		n.disk.measured.Store(&diskState{free: n.disk.wanted() + aboveWarning})
		require.Equal(t, want, n.needsShortLog(), aboveWarning)
	}
}
