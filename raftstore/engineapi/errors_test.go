package engineapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A program would stop using a healthy follower after ErrClosed.
func TestAStoppingLeaderDoesNotCloseTheEngine(t *testing.T) {
	err := New(nil, Options{}).convert(raftstore.ErrShuttingDown)
	require.ErrorIs(t, err, ErrUnavailable)
	require.NotErrorIs(t, err, mvcc.ErrClosed)
}

func TestCloseWhileARestoreVerifiesItsFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		e := New(raftstoretest.New(t, 1).Leader().Store, Options{
			Context:   ctx,
			BackupDir: t.TempDir(),
			MayWrite: func() error {
				cancel() // the restore has just begun
				return nil
			},
		})
		require.NoError(t, e.Backup("a.snap"))
		require.ErrorIs(t, e.Restore("a.snap"), mvcc.ErrClosed)
	})
}
