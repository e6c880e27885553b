package clustertime

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
)

func TestClusterClock(t *testing.T) {
	now := time.Now()
	c := &Clock{Now: func() time.Time { return now }}
	if _, ok := c.At(3); ok {
		t.Fatal("a time before any term")
	}
	c.begin(3, 1000, false)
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
	c.begin(7, 2000, false)
	if at, ok := c.At(7); !ok || at != 2000 {
		t.Errorf("%d, %v", at, ok)
	}
}

// The pause of a process does not shorten leases that could not be renewed meanwhile.
func TestAPauseHardlyCounts(t *testing.T) {
	now := time.Now()
	c := &Clock{Now: func() time.Time { return now }}
	c.begin(1, 0, false)
	for range 10 {
		now = now.Add(tickEvery)
		c.At(1)
	}
	now = now.Add(time.Hour)
	for range 3 {
		if at, _ := c.At(1); at != int64(10*tickEvery+maxGap) {
			t.Fatalf("after a pause it is %v", time.Duration(at))
		}
	}
	now = now.Add(tickEvery)
	if at, _ := c.At(1); at != int64(11*tickEvery+maxGap) {
		t.Fatalf("it goes on at %v", time.Duration(at))
	}
}

// state is a State with the time stateTime, and with a restore at the index restored unless that
// is 0.
type state struct{ restored, committed uint64 }

const stateTime = 40

func (s state) RestoreIndex() uint64    { return s.restored }
func (s state) LogCommitted() uint64    { return s.committed }
func (state) StateTime() int64          { return stateTime }
func (state) Clock() (int64, time.Time) { return stateTime, time.Time{} }

// A new leader appends entry 10.
func TestWhereATermStarts(t *testing.T) {
	for name, tc := range map[string]struct {
		state        state
		stamps       map[uint64]int64 // of the entries in the log
		first, later int64            // the stamp of entry 10, and the time 5 ns after it
	}{
		"at the last stamp, not the highest": {state{}, map[uint64]int64{8: 900, 9: 700}, 700, 705},
		"at the state if the log is empty":   {state{}, nil, stateTime, stateTime + 5},
		"stopped during a restore":           {state{restored: 9, committed: 3}, map[uint64]int64{9: 700}, stateTime, stateTime},
		"running after a restore":            {state{restored: 8, committed: 9}, map[uint64]int64{9: 700}, 700, 705},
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
		now = now.Add(5)
		later, _ := c.At(2)
		require.Equal(t, tc.later, later, name)
	}
}
