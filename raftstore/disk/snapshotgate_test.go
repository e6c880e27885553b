package disk

import (
	"errors"
	"io"
	"math"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// trialRun is the Snapshots of a node whose snapshots free nothing.
type trialRun func() error

func (run trialRun) WriteSnapshot(io.Writer) error { return run() }
func (trialRun) FreedBytes() int64                 { return 0 }
func (trialRun) Compacting() bool                  { return false }

// gateWithLargeTables returns the gate of a node whose tables are larger than any disk.
func gateWithLargeTables(t *testing.T, run trialRun) *SnapshotGate {
	t.Helper()
	d, e := newMonitor(t)
	e.data = math.MaxInt64
	return NewSnapshotGate(d, run)
}

func TestATrialRunDecidesAboutASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		trials, taken := 0, 0
		result := datadir.ErrDiskFull
		g := gateWithLargeTables(t, func() error { trials++; return result })
		take := func() error { taken++; return nil }

		require.ErrorIs(t, g.Run(take), datadir.ErrDiskFull)
		require.ErrorIs(t, g.Run(take), datadir.ErrDiskFull)
		require.Equal(t, 1, trials, "the second attempt is within the pause")
		g.AllowTrial()
		require.ErrorIs(t, g.Run(take), datadir.ErrDiskFull)
		require.Equal(t, 2, trials)
		require.Zero(t, taken)
		require.True(t, g.disk.Space().SnapshotPostponed)

		result = nil
		time.Sleep(trialPause)
		require.NoError(t, g.Run(take))
		require.Equal(t, 1, taken)
		require.False(t, g.disk.Space().SnapshotPostponed)
	})
}

func TestASnapshotEndsBeforeWritesAreRefused(t *testing.T) {
	g := gateWithLargeTables(t, func() error { return nil })
	err := g.Run(func() error {
		require.NoError(t, g.Grow(100))
		g.disk.measured.Store(&state{free: g.disk.minFree + 32<<20}) // a new segment of the log takes that
		require.Error(t, g.Grow(100))
		return errors.New("the text that Raft makes of it")
	})
	require.ErrorIs(t, err, datadir.ErrDiskFull)
}

func TestWritesResumeWhenALoanReturnsLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := NewMonitor(t.TempDir(), Limits{Minimum: 256, Reserve: 88}, hclog.NewNullLogger())
		acceptsAt := func(free int64) bool {
			d.measured.Store(new(d.nextState(free)))
			return !d.BelowMinimum()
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
