package raftstore

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

func TestUnknownWinsOverEveryRefusal(t *testing.T) {
	for _, refusal := range []error{
		ErrNoLeader, ErrNotLeader, ErrNotReady, ErrOverloaded, ErrShuttingDown, ErrDiskFull, ErrRemoved,
	} {
		if err := Unknown(refusal); errors.Is(err, refusal) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%v matches the refusal", err)
		}
		var wire *peer.Error
		if !errors.As(status.Encode(errors.Join(refusal, ErrOutcomeUnknown)), &wire) ||
			NotApplied(status.Decode(wire)) {
			t.Errorf("an unknown outcome reaches the other node as %q", refusal)
		}
	}
}

func TestOutcomes(t *testing.T) {
	for _, test := range []struct {
		raft error
		want error
	}{
		{raft.ErrNotLeader, ErrNotLeader},
		{raft.ErrEnqueueTimeout, ErrOverloaded},
		{raft.ErrAbortedByRestore, ErrOutcomeUnknown},
		{ErrDiskFull, ErrDiskFull},
		{raft.ErrLeadershipLost, ErrOutcomeUnknown},
		{raft.ErrRaftShutdown, ErrOutcomeUnknown},
		{errors.New("EIO"), ErrOutcomeUnknown},
	} {
		got := outcome(test.raft)
		if !errors.Is(got, test.want) {
			t.Errorf("%v became %v", test.raft, got)
		}
		if NotApplied(got) == errors.Is(got, ErrOutcomeUnknown) {
			t.Errorf("%v: applied or not?", got)
		}
		var wire *peer.Error
		if !errors.As(status.Encode(got), &wire) || !errors.Is(status.Decode(wire), test.want) {
			t.Errorf("%v lost its meaning on the wire", got)
		}
	}
}

// Damage in the engine that is found while an entry is applied ends the node with the
// same words as damage that is found elsewhere.
func TestCannotApplyForDamage(t *testing.T) {
	var got error
	s := &node{cfg: Config{Fatal: func(err error) { got = err }}}
	s.cannotApply(fmt.Errorf("entry 7: %w", mvcc.ErrCorrupt))
	if !errors.Is(got, ErrDamaged) || !errors.Is(got, mvcc.ErrCorrupt) ||
		!strings.Contains(got.Error(), "start the node again") {
		t.Errorf("got %v", got)
	}
	other := errors.New("entry 7 is unknown")
	s.cannotApply(other)
	if !errors.Is(got, other) || errors.Is(got, ErrDamaged) {
		t.Errorf("got %v", got)
	}
}

func TestALeadersSnapshotThatCannotFitIsNotRead(t *testing.T) {
	monitor := disk.NewMonitor(t.TempDir(), disk.Limits{Minimum: 1}, hclog.NewNullLogger())
	s := &Store{node: &node{fsm: new(fsm.FSM), disk: monitor}}
	err := s.readReceived(&raft.InstallSnapshotRequest{LastLogIndex: 7, Size: 1 << 55},
		iotest.ErrReader(io.ErrUnexpectedEOF))
	require.ErrorIs(t, err, ErrDiskFull)
}

// A node whose disk is in trouble leaves campaigning to others, but not for ever: all nodes may
// have the same trouble.
func TestWhoMayCampaign(t *testing.T) {
	for name, c := range map[string]struct {
		trouble           func(*candidacy)
		now, asked, later bool // at once; at once because the leader asks; after StallTimeout
	}{
		"none":            {func(*candidacy) {}, true, true, true},
		"a failed append": {func(l *candidacy) { l.logs.FailedAt.Set(time.Now()) }, false, false, true},
		"no space for new data": {
			func(l *candidacy) { l.setLevel(disk.SpaceForDeletions, true) }, false, true, true,
		},
		"no space for any command":     {func(l *candidacy) { l.setLevel(disk.NoSpace, true) }, false, false, false},
		"another process as this node": {func(l *candidacy) { l.SetDuplicateID(true) }, false, false, false},
		"removed":                      {func(l *candidacy) { _ = l.id.SetRemoved(true) }, false, false, false},
		"not open yet":                 {func(l *candidacy) { l.up = make(chan struct{}) }, false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			up := make(chan struct{})
			close(up)
			l := &candidacy{node: &node{id: new(datadir.Identity), disk: &disk.Monitor{}, logs: &raftlog.Log{}, up: up}}
			l.cfg.StallTimeout = time.Hour
			c.trouble(l)
			now, asked := l.mayCampaign(false), l.mayCampaign(true)
			time.Sleep(time.Millisecond)
			l.cfg.StallTimeout = 0
			if later := l.mayCampaign(false); now != c.now || asked != c.asked || later != c.later {
				t.Errorf("at once %v, asked %v, later %v", now, asked, later)
			}
		})
	}
}

// A loop that does not end is named, and stops nothing else.
func TestALoopThatDoesNotEndIsNamed(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		hang := make(chan struct{})
		var r running
		r.start([]loop{{"short", func() {}}, {"long", func() { <-hang }}, {"longer", func() { <-hang }}})
		if err := r.wait(time.Second); err == nil || !strings.HasSuffix(err.Error(), ": long, longer") {
			t.Errorf("got %v", err)
		}
		close(hang)
		if err := r.wait(time.Second); err != nil {
			t.Error(err)
		}
	})
}

// idleLeader commits each entry at once, and has no other proposals.
type idleLeader struct {
	last   uint64
	paused atomic.Bool
	pauses int
}

func (*idleLeader) CurrentTerm() uint64   { return 1 }
func (l *idleLeader) LastIndex() uint64   { return l.last }
func (l *idleLeader) CommitIndex() uint64 { return l.last }
func (*idleLeader) appended() bool        { return true }
func (l *idleLeader) resume()             { l.paused.Store(false) }

func (l *idleLeader) pause() {
	l.paused.Store(true)
	l.pauses++
}

func (l *idleLeader) Apply([]byte, time.Duration) raft.ApplyFuture {
	l.last++
	return nil
}

// The id of each voter says how it behaves. Writes wait only for a voter that has stored a new
// entry, and they always continue.
func TestStepsOfATransfer(t *testing.T) {
	for name, tc := range map[string]struct {
		voters []raft.Server
		pauses int
		err    string
	}{
		"a healthy voter":            {[]raft.Server{{ID: "wins"}}, 1, ""},
		"a hanging voter is skipped": {[]raft.Server{{ID: "hangs"}, {ID: "wins"}}, 1, ""},
		"the next after a refusal":   {[]raft.Server{{ID: "refuses"}, {ID: "wins"}}, 2, ""},
		"only a hanging voter":       {[]raft.Server{{ID: "hangs"}}, 0, "does not acknowledge"},
		"no election":                {[]raft.Server{{ID: "ignores"}}, 1, "did not start an election"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			const lastBefore = 7
			leader := &idleLeader{last: lastBefore}
			var deposed atomic.Bool
			tr := &transferrer{
				raft: leader, queue: leader, running: make(chan struct{}, 1), log: hclog.NewNullLogger(),
				electionTime: func() time.Duration { return 50 * time.Millisecond }, requestTimeout: time.Second,
				leads: func(uint64) bool { return !deposed.Load() },
				stored: func(id raft.ServerID, _ uint64) uint64 {
					if id == "hangs" {
						return lastBefore
					}
					return leader.last
				},
				timeoutNow: func(to raft.Server) error {
					if to.ID == "refuses" {
						return errors.New("refused")
					}
					deposed.Store(to.ID == "wins" && leader.paused.Load())
					return nil
				},
			}
			err := tr.transfer(t.Context(), tc.voters)
			if tc.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tc.err)
			}
			require.Equal(t, tc.err == "", deposed.Load())
			require.Equal(t, tc.pauses, leader.pauses)
			require.False(t, leader.paused.Load())
		})
	}
}
