package cluster

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore"
)

// deposed is the store of a former leader, which gets a read index from the next one.
type deposed struct {
	*simStore
	noticed bool
}

func (d *deposed) IsLeader() bool { return !d.noticed }

func (d *deposed) ReadIndex(context.Context) (uint64, error) {
	d.noticed = true
	return 1, nil
}

// A leader that was paused has a configuration without the nodes that joined meanwhile.
func TestADeposedLeaderConfirmsNoRemoval(t *testing.T) {
	l := &leader{env: testEnv(Config{}), store: &deposed{simStore: &simStore{id: "n1"}}}
	_, err := l.confirmRemoved(t.Context(), "n4")
	require.ErrorIs(t, err, raftstore.ErrNotLeader)
}
