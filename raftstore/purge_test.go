package raftstore_test

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/acl"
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
		c := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			dir = cfg.DataDir
			cfg.Badger.NumLevelZeroTables = 3
		})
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

		m, err := n.Store.DropHistory(t.Context(), dropOf(""))
		require.NoError(t, err)
		require.Less(t, history(), int64(size/100))
		require.Less(t, m.After.SST+m.After.VLog, int64(size/4))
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
			c := raftstoretest.New(t, 3, noWatermarkDelay)
			leaked := c.Leader().MustPut("password", word+padding)
			snapshotAll(t, c, 0)
			c.Leader().MustPut("password", "new")
			c.CheckEqual()
			for _, n := range c.Nodes {
				n.Stop()
				found := strings.Join(filesWith(t, n, word), " ")
				for _, part := range []string{
					"/history/", "/snapshots/", "/raft/", map[string]string{"small": ".sst", "blob": ".blob"}[name],
				} {
					require.Contains(t, found, part)
				}
				n.Start()
			}
			through, down := c.Followers()[0], c.Followers()[1]
			through.MustGet("password")
			down.Stop()
			_, err := through.Store.DropHistory(t.Context(), dropOf(""))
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

// leakBelow writes and deletes keys below "db/" that have word in their names and values, in each
// way that leaves other records. It returns an index at which "db/password" has the word.
func leakBelow(t *testing.T, c *raftstoretest.Cluster, word string) uint64 {
	t.Helper()
	apply := func(m proto.Message) {
		p := raftstore.Own("test", m)
		p.IdempotencyKey = rand.Text()
		res, err := c.Leader().Store.Apply(t.Context(), p)
		require.NoError(t, err)
		require.Equal(t, command.Result_OK, res.Code)
	}
	txn := func(ops ...*command.Op) { apply(&command.Txn{Then: ops}) }
	apply(&command.SessionCreate{Id: "s", LockDelay: int64(time.Second)})
	ops := []*command.Op{
		fsmtest.Set("db/a/"+word, word+strings.Repeat("x", 64<<10)),
		{Kind: command.Op_SET, Key: []byte("db/ttl/" + word), Ttl: int64(time.Second)},
		{Kind: command.Op_ACQUIRE, Key: []byte("db/lock/" + word), Session: "s"},
	}
	for i := range 300 { // enough for a range tombstone
		ops = append(ops, fsmtest.Set(fmt.Sprint("db/many/", word, "/", i), "v"))
	}
	txn(ops...)
	leaked := c.Leader().MustPut("db/password", word)
	for _, n := range c.Nodes {
		_, err := n.Store.Compact(t.Context())
		require.NoError(t, err)
	}
	apply(&command.SessionDestroy{Id: "s"})
	txn(fsmtest.Get("db/password"), fsmtest.Set("db/password", "new"), fsmtest.Set("shop/price", "11"))
	txn(fsmtest.Delete("db/a/"+word), fsmtest.Delete("db/lock/"+word), fsmtest.DeletePrefix("db/many/"+word))
	time.Sleep(3 * time.Second) // the TTL and the lock delay end
	return leaked
}

func TestADropRemovesNamesAndValuesFromAllFiles(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, prefix := range map[string]string{"of a prefix": "db/", "of everything": ""} {
		bubble.Run(t, name, func(t *testing.T) {
			word := rand.Text()
			c := raftstoretest.New(t, 3)
			c.Leader().MustPut("shop/price", "10")
			leaked := leakBelow(t, c, word)
			through, down := c.Followers()[0], c.Followers()[1]
			down.Stop()
			require.NotEmpty(t, filesWith(t, down, word))
			m, err := through.Store.DropHistory(t.Context(), dropOf(prefix))
			require.NoError(t, err)
			require.False(t, m.KeptDropped)
			time.Sleep(10 * time.Second)
			assert.Empty(t, filesWith(t, through, word))
			through.Stop()
			through.Start()
			down.Start() // it gets a snapshot, and then copies the history
			time.Sleep(20 * time.Second)
			c.CheckEqual()
			for _, n := range c.Nodes {
				assert.Empty(t, filesWith(t, n, word), "%s; dropped through %s; %s was down", n.ID, through.ID, down.ID)
				_, err := n.Get("db/password", raftstore.ReadOptions{At: leaked})
				require.ErrorIs(t, err, mvcc.ErrCompacted)
				require.Equal(t, "new", n.MustGet("db/password"))
				if prefix != "" {
					price, err := n.Get("shop/price", raftstore.ReadOptions{At: leaked})
					require.NoError(t, err)
					require.Equal(t, "10", price)
				}
			}
		})
	}
}

func TestAShortLivedPrefixLosesItsPast(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		word := rand.Text()
		n := raftstoretest.New(t, 1,
			func(_ int, cfg *raftstore.Config) { cfg.History.ShortLived = []string{"db/"} }).Leader()
		before := n.MustPut("shop/price", "10")
		leaked := n.MustPut("db/password", word)
		n.MustPut("db/password", "new")
		n.MustPut("shop/price", "11")
		watch, err := n.Store.FSM().Subscribe(fsm.Filter{Prefix: []byte("db/")}, before)
		require.NoError(t, err)
		watch.Close()

		_, err = n.Store.Compact(t.Context())
		require.NoError(t, err)
		_, err = n.Store.FSM().Subscribe(fsm.Filter{Prefix: []byte("db/")}, before)
		require.ErrorIs(t, err, mvcc.ErrCompacted)
		_, err = n.Get("db/password", raftstore.ReadOptions{At: leaked})
		require.ErrorIs(t, err, mvcc.ErrCompacted)
		price, err := n.Get("shop/price", raftstore.ReadOptions{At: leaked})
		require.NoError(t, err)
		require.Equal(t, "10", price)
		n.Stop()
		require.NotContains(t, strings.Join(filesWith(t, n, word), " "), "/history/")
	})
}

func TestADropOfAPrefixEndsTheChainOfBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		before := n.MustPut("shop/price", "10")
		n.MustPut("db/password", "leaked")
		res, err := n.Store.Apply(t.Context(), raftstore.Own("test", &command.HistoryDrop{Prefix: []byte("db/")}))
		require.NoError(t, err)
		at, err := n.Store.Backups().BackupPosition(t.Context(), false)
		require.NoError(t, err)
		require.Greater(t, at.Oldest, before)
		require.Equal(t, res.Index, at.Dropped)
		raftstoretest.Save(t, n, at.Oldest)
	})
}

// filesWith returns the files of a node that have a random word, also in compressed form.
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
			if bytes.Contains(r.Key, []byte(word)) || bytes.Contains(r.Value, []byte(word)) {
				found = append(found, path)
			}
		}
		require.ErrorIs(t, err, io.EOF)
	}
	for _, path := range glob(t, n.Config.DataDir, "engine/history/*/*") {
		if bytes.Contains(decompressSegment(t, path), []byte(word)) {
			found = append(found, path)
		}
	}
	return found
}

// decompressSegment returns the content of the blocks in a file of the history.
func decompressSegment(t *testing.T, path string) (plain []byte) {
	t.Helper()
	const header = 9 // see changelog/block.go
	rest, err := os.ReadFile(path)
	require.NoError(t, err)
	for len(rest) > header {
		end := min(header+int(binary.BigEndian.Uint32(rest)), len(rest))
		block, _ := s2.Decode(nil, rest[header:end]) // the trailer is no block
		plain, rest = append(plain, block...), rest[end:]
	}
	return plain
}

func dropOf(prefix string) raftstore.Drop {
	return raftstore.Drop{Prefix: []byte(prefix), By: acl.Unrestricted("test")}
}
