package raftstore_test

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestTokensThatAreOnlyInTheLogCountAsRequired(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1, func(_ int, c *raftstore.Config) {
			c.BootstrapToken = sha256.Sum256([]byte("secret"))
		}).Nodes[0]
		require.NoError(t, n.Store.Ready(testkit.Context(t)))
		n.Stop()
		for _, lost := range []string{startup.CheckpointFile, store.EngineDir} { // a crash before a checkpoint
			require.NoError(t, os.RemoveAll(filepath.Join(n.Config.DataDir, lost)))
		}

		n.Start()
		state, _ := n.Store.FSM().ACL()
		require.Zero(t, state.TokenCount(), "the log is applied only after an election")
		require.True(t, n.Store.RequiredTokens())
		require.NoError(t, n.Store.RecordTokens(false))
		require.False(t, n.Store.RequiredTokens())
	})
}
