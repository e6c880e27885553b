package raftstore

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/disk"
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
	s := &Store{node: &node{fsm: new(fsm.FSM), disk: disk.NewMonitor(t.TempDir(), disk.Limits{Minimum: 1}, hclog.NewNullLogger())}}
	err := s.readReceived(&raft.InstallSnapshotRequest{LastLogIndex: 7, Size: 1 << 55},
		iotest.ErrReader(io.ErrUnexpectedEOF))
	require.ErrorIs(t, err, ErrDiskFull)
}
