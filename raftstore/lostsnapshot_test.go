package raftstore_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// The engine drops old versions up to the newest snapshot. If that snapshot is lost, and no
// checkpoint has followed it, the replay starts at a state that the engine no longer has.
func TestAStartDoesNotReplayBelowTheWatermark(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, snapshots := range map[string]int{"from the first entry": 1, "from an older snapshot": 2} {
		bubble.Run(t, name, func(t *testing.T) {
			n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
				cfg.History = mvcc.History{NoWatermarkDelay: true}
				cfg.SnapshotRetention = 2
			}).Nodes[0]
			var newest uint64
			for range snapshots {
				for i := range 5 {
					n.MustPut("k", fmt.Sprint(i))
				}
				require.NoError(t, n.Store.TakeSnapshot(t.Context()))
				newest = n.Store.SnapshotIndex()
			}
			require.NoError(t, restart(t, n, func(dir string) {
				remove(t, glob(t, dir, fmt.Sprintf("snapshots/*-%d-*", newest))[0])
				remove(t, filepath.Join(dir, startup.CheckpointFile))
			}))
			require.Equal(t, "4", n.MustGet("k"))
		})
	}
}
