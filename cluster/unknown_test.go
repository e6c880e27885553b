package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
