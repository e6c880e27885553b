package status

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// Nodes of different versions work together, so neither numbers nor their precedence may change.
func TestTheNumbersOfErrorsStay(t *testing.T) {
	byPrecedence := []error{
		ErrOutcomeUnknown, ErrNoLeader, ErrNotLeader, ErrNotReady, ErrOverloaded, ErrShuttingDown,
		datadir.ErrDiskFull, datadir.ErrWrongCluster, ErrRemoved, ErrNotMember,
	}
	for i, number := range []uint16{6, 0, 1, 2, 3, 4, 5, 7, 8, 9} {
		var sent *peer.Error
		require.ErrorAs(t, Encode(errors.Join(byPrecedence[i:]...)), &sent)
		require.Equal(t, peer.CodeUser+number, sent.Code)
		require.ErrorIs(t, Decode(sent), byPrecedence[i])
	}
}
