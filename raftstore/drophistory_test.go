package raftstore_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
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
			time.Sleep(2 * time.Second) // the recorder writes once a second
			return filesys.Usage(filepath.Join(dir, store.EngineDir, history.Dir))
		}
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		require.NoError(t, deleteAll(t, n))
		require.InEpsilon(t, 2*size, history(), 0.05)

		m, err := n.Store.DropHistory(t.Context(), nil)
		require.NoError(t, err)
		require.Less(t, history(), int64(size/100))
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

func TestADropRemovesASecretFromAllNodes(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, padding := range map[string]string{"small": "", "blob": strings.Repeat("x", 64<<10)} {
		bubble.Run(t, name, func(t *testing.T) {
			word := rand.Text()
			c := raftstoretest.New(t, 3, noFloorDelay)
			leaked := c.Leader().MustPut("password", word+padding)
			snapshotAll(t, c, 0)
			c.Leader().MustPut("password", "new")
			c.CheckEqual()
			for _, n := range c.Nodes {
				n.Stop()
				found := strings.Join(filesWith(t, n, word), " ")
				for _, part := range []string{"/history/", "/snapshots/", "/raft/", ".sst"} {
					require.Contains(t, found, part)
				}
				n.Start()
			}
			through, down := c.Followers()[0], c.Followers()[1]
			through.MustGet("password")
			down.Stop()
			_, err := through.Store.DropHistory(t.Context(), nil)
			require.NoError(t, err)
			time.Sleep(10 * time.Second)
			down.Start()
			time.Sleep(20 * time.Second) // the nodes ask each other for their gaps several times
			for _, n := range c.Nodes {
				_, err := n.Get("password", raftstore.ReadOptions{At: leaked})
				require.ErrorIs(t, err, mvcc.ErrCompacted)
				require.Equal(t, "new", n.MustGet("password"))
				assert.Empty(t, filesWith(t, n, word), "dropped through %s; %s was down", through.ID, down.ID)
			}

			// A start continues the new file of the log, and does not repeat the purge.
			snapshotIndex := through.Store.SnapshotIndex()
			through.Stop()
			through.Start()
			time.Sleep(5 * time.Second)
			through.MustPut("password", "newer")
			require.Equal(t, snapshotIndex, through.Store.SnapshotIndex())
		})
	}
}

// filesWith returns the files of a node that have a random word. The compression of the history
// keeps the first copy of such a word unchanged, but that of a snapshot does not.
func filesWith(t *testing.T, n *raftstoretest.Node, word string) []string {
	t.Helper()
	word = word[4 : len(word)-4] // the ends can be part of a repetition
	found := clearFiles(t, n.Config.DataDir, word)
	for _, path := range glob(t, n.Config.DataDir, "snapshots/*/state.bin") {
		file, err := os.ReadFile(path)
		require.NoError(t, err)
		state, err := snapshot.NewReader(bytes.NewReader(file))
		for err == nil {
			var r snapshot.Record
			r, err = state.Next()
			if bytes.Contains(r.Value, []byte(word)) {
				found = append(found, path)
			}
		}
		require.ErrorIs(t, err, io.EOF)
	}
	return found
}
