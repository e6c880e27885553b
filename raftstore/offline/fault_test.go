//go:build failpoints

package offline_test

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestSkipDoesNotWaitForDiskSpace(t *testing.T) {
	mount := t.TempDir()
	out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=120m,mode=700", "tmpfs", mount).CombinedOutput()
	require.NoError(t, err, "this test needs root: %s", out)
	t.Cleanup(func() { require.NoError(t, exec.Command("umount", mount).Run()) })
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		n.Stop()
		sound := appendPut(t, n, "sound")
		require.NoError(t, os.CopyFS(mount, os.DirFS(n.Config.DataDir)))
		cfg := n.Config
		cfg.DataDir = mount
		cfg.Badger.MemTableSize = 64 << 20 // the engine has the space to open, but not to write
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		err := offline.Skip(ctx, cfg, sound)
		require.NoError(t, ctx.Err(), "Skip has waited for space")
		require.ErrorIs(t, err, store.ErrNoSpace)
		require.ErrorContains(t, err, "free disk space")
		require.NoDirExists(t, datadir.TrialDir(mount))
	})
}
