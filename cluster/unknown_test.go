package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

func TestUnknownWinsBetweenNodes(t *testing.T) {
	refusals := []error{&InvalidError{Field: "id"}}
	for _, c := range codes {
		refusals = append(refusals, c.Err)
	}
	for _, refusal := range refusals {
		require.Equal(t, "outcome_unknown", toWire(errors.Join(refusal, raftstore.ErrOutcomeUnknown)).Code,
			"with %q", refusal)
	}
}

// Nodes of different versions work together, so neither the names nor their precedence may change.
func TestTheNamesOfErrorsStay(t *testing.T) {
	var names []string
	for _, c := range codes {
		names = append(names, c.Name)
	}
	require.Equal(t, []string{
		"outcome_unknown", "wrong_cluster", "removed", "not_leader", "not_member", "no_leader", "shutting_down",
		"overloaded", "disk_full", "member_not_found", "last_voter", "would_lose_quorum", "not_voter",
		"transfer_failed", "address_in_use", "member_exists", "not_admitted", "not_formed", "not_ready",
	}, names)
}

// leads is the store of a leader.
type leads struct{ *simStore }

func (leads) IsLeader() bool { return true }

func TestARefusalDoesNotHideAnEarlierAttempt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Manager{env: testEnv(Config{}), store: leads{&simStore{state: true}}}
		m.time.forward = time.Second
		next := raftstore.ErrOutcomeUnknown
		_, err := m.onLeader(t.Context(), methodJoin, none{}, true, func(context.Context, none) (none, error) {
			err := next
			next = raftstore.ErrNotLeader
			return none{}, err
		})
		require.Equal(t, "outcome_unknown", Code(err))
		require.NotErrorIs(t, err, raftstore.ErrNotLeader)
	})
}

// A node can lead before its Manager has registered the methods.
func TestALeaderThatHasNotBegunAnOperationIsAskedAgain(t *testing.T) {
	for _, code := range []uint16{peer.CodeUnknownMethod, peer.CodeBusy} {
		err := outcome(fmt.Errorf("asking the leader: %w", &peer.Error{Code: code}))
		require.True(t, repeatable(err, false), "the error with code %d is %q", code, Code(err))
	}
}

// An error without a code would reach the client of another node as a 500.
func TestEveryRefusalOfTheStoreCrossesNodes(t *testing.T) {
	for _, refusal := range []error{
		raftstore.ErrNoLeader, raftstore.ErrNotLeader, raftstore.ErrNotReady, raftstore.ErrOverloaded,
		raftstore.ErrShuttingDown,
		raftstore.ErrDiskFull, raftstore.ErrWrongCluster, raftstore.ErrRemoved, raftstore.ErrNotMember,
	} {
		wire := toWire(refusal)
		require.True(t, raftstore.NotApplied(fromCode(wire.Code, wire.Field, wire.Text)), "%q", refusal)
	}
}

// restoring is the store of a leader that writes a member record, and then begins a restore.
type restoring struct{ Store }

func (restoring) Apply(context.Context, raftstore.Proposal) (*command.Result, error) {
	return &command.Result{}, nil
}

func (restoring) AddNonvoter(context.Context, string, string) error { return raftstore.ErrNotReady }

// The record alone makes the leader promote the node.
func TestAJoinThatHasChangedAMemberIsNotRefused(t *testing.T) {
	l := &leader{env: testEnv(Config{}), store: restoring{}, members: &memberTable{store: restoring{}}}
	req := JoinRequest{NodeID: "n2", Address: "new:7000", Voter: new(true)}
	have := &record.Member{RaftAddress: "old:7000", Incarnation: "first"}
	err := l.admit(t.Context(), req, &raftstore.Server{ID: "n2", Address: "old:7000"}, nil, have)
	require.Equal(t, "outcome_unknown", Code(err))

	err = l.admit(t.Context(), req, nil, nil, nil)
	require.Equal(t, "not_ready", Code(err), "the join of a new node")
}
