package clustertime

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
)

func entryOf(term uint64) *raft.Log { return &raft.Log{Index: 1, Term: term} }

func TestClusterClock(t *testing.T) {
	now := time.Now()
	c := &Clock{State: state{}, Now: func() time.Time { return now }}
	if _, ok := c.At(3); ok {
		t.Fatal("a time before any term")
	}
	c.begin(3, 1000)
	c.Applied(entryOf(3))
	now = now.Add(50)
	if at, ok := c.At(3); !ok || at != 1050 {
		t.Fatalf("%d, %v", at, ok)
	}
	for _, term := range []uint64{0, 2, 4} {
		if _, ok := c.At(term); ok {
			t.Errorf("term %d has the clock of term 3", term)
		}
	}
	now = now.Add(-time.Hour) // no monotonic clock does that
	if at, _ := c.At(3); at != 1000 {
		t.Errorf("the clock went back to %d", at)
	}
	c.begin(7, 2000)
	if at, ok := c.At(7); !ok || at != 2000 {
		t.Errorf("%d, %v", at, ok)
	}
}

func TestTheClockRunsOnlyAfterAppliedEntries(t *testing.T) {
	const term = 2
	now := time.Now()
	c := &Clock{State: state{}, Now: func() time.Time { return now }}
	after := func(seconds int) time.Duration {
		var at int64
		for range seconds {
			now = now.Add(time.Second)
			at, _ = c.At(term)
		}
		return time.Duration(at)
	}
	c.begin(term, 0)
	require.Zero(t, after(60), "a term that commits nothing")
	c.Applied(entryOf(term - 1))
	require.Zero(t, after(60), "an entry of an earlier term")
	c.Applied(entryOf(term))
	require.Equal(t, time.Second, after(1))
	c.Applied(entryOf(term))
	require.Equal(t, time.Second+maxStep, after(60), "an outage")
	c.Applied(entryOf(term))
	require.Equal(t, 2*time.Second+maxStep, after(1), "after the outage")
}

// state is a State with the time stateTime, and with a restore at the index restored unless that
// is 0.
type state struct{ restored uint64 }

const stateTime = 40

func (s state) RestoreIndex() uint64    { return s.restored }
func (state) StateTime() int64          { return stateTime }
func (state) Clock() (int64, time.Time) { return stateTime, time.Time{} }

// A new leader appends and applies entry 10.
func TestWhereATermStarts(t *testing.T) {
	for name, tc := range map[string]struct {
		state        state
		stamps       map[uint64]int64 // of the entries in the log
		first, later int64            // the stamp of entry 10, and the time 5 ns after it
	}{
		"at the last stamp, not the highest": {state{}, map[uint64]int64{8: 900, 9: 700}, 700, 705},
		"at the state if the log is empty":   {state{}, nil, stateTime, stateTime + 5},
		"stopped during a restore":           {state{restored: 10}, map[uint64]int64{9: 700}, stateTime, stateTime},
		"running after a restore":            {state{restored: 8}, map[uint64]int64{9: 700}, 700, 705},
	} {
		now := time.Now()
		c := &Clock{State: tc.state, Now: func() time.Time { return now }}
		c.Wall = func() time.Time { return time.UnixMicro(42) }
		c.GetLog = func(index uint64, entry *raft.Log) error {
			stamp, ok := tc.stamps[index]
			if !ok {
				return raft.ErrLogNotFound
			}
			entry.Extensions = command.Stamp{Cluster: stamp}.Encode()
			return nil
		}
		entry := &raft.Log{Index: 10, Term: 2}
		require.NoError(t, c.Stamp([]*raft.Log{entry}), name)
		require.Equal(t, command.Stamp{Cluster: tc.first, Wall: 42}.Encode(), entry.Extensions, name)
		c.Applied(entry)
		now = now.Add(5)
		later, _ := c.At(2)
		require.Equal(t, tc.later, later, name)
	}
}
