package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

func TestUnknownWinsBetweenNodes(t *testing.T) {
	refusals := []error{&InvalidError{Field: "id"}}
	for _, c := range codes {
		refusals = append(refusals, c.err)
	}
	for _, refusal := range refusals {
		require.Equal(t, "outcome_unknown", toWire(errors.Join(refusal, raftstore.ErrOutcomeUnknown)).Code, "with %q", refusal)
	}
}

// leads is the store of a leader.
type leads struct{ *simStore }

func (leads) IsLeader() bool { return true }

func TestARefusalDoesNotHideAnEarlierAttempt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Manager{store: leads{&simStore{state: true}}}
		m.time.forward = time.Second
		next := raftstore.ErrOutcomeUnknown
		_, err := onLeader(t.Context(), m, methodJoin, none{}, true, func(context.Context, none) (none, error) {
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
