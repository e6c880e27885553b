package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestDropHistoryFreesTablesLogAndSnapshots(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var dir string
		c := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { dir, cfg.Badger.NumLevelZeroTables = cfg.DataDir, 3 })
		n := c.Leader()
		const keys, size = 16, 4 << 20
		value := make([]byte, size/keys)
		for i := range keys {
			rand.Read(value)
			n.MustPut(fmt.Sprint(i), string(value))
		}
		history := func() int64 {
			bytes, err := n.Store.DB().HistoryBytes(t.Context())
			require.NoError(t, err)
			return bytes
		}
		require.Zero(t, history())
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		require.NoError(t, deleteAll(t, n))
		require.InEpsilon(t, size, history(), 0.01)

		m, err := n.Store.DropHistory(t.Context())
		require.NoError(t, err)
		require.Zero(t, history())
		require.Less(t, m.After.SST, int64(size/4))
		require.Less(t, filesys.Usage(datadir.SnapshotDir(dir)), int64(size/4))
		require.Less(t, filesys.Usage(datadir.LogDir(dir)), int64(size*3/4))

		// Later changes have a history again, and the node starts from the short log.
		index := n.MustPut("a", "1")
		n.MustPut("a", "2")
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		n.Stop()
		n.Start()
		old, err := c.Leader().Get("a", raftstore.ReadOptions{At: index})
		require.NoError(t, err)
		require.Equal(t, "1", old)
	})
}
