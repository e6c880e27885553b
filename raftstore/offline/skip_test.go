package offline_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestRecoverNamesTheEntryThatCannotBeApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		n.MustPut("k", "v")
		n.Stop()
		bad, err := appendRaw(n.Config, 0, []byte{1, 99, 0})
		if err != nil {
			t.Fatal(err)
		}
		recoverNode := func() error {
			_, err := offline.Recover(t.Context(), n.Config, "", "", func(offline.Recovery) error { return nil })
			return err
		}
		if err := recoverNode(); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("--skip %d ", bad)) {
			t.Fatalf("recovering a log that cannot be applied: %v", err)
		}
		if err := offline.Skip(t.Context(), n.Config, 1); !errors.Is(err, raftstore.ErrBadConfig) {
			t.Errorf("skipping an entry that was applied: %v", err)
		}
		if err := offline.Skip(t.Context(), n.Config, bad+1); !errors.Is(err, raftstore.ErrBadConfig) {
			t.Errorf("skipping an entry that is not there: %v", err)
		}
		if err := offline.Skip(t.Context(), n.Config, bad); err != nil {
			t.Fatal(err)
		}
		if err := recoverNode(); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if got := n.MustGet("k"); got != "v" {
			t.Errorf("k is %q", got)
		}
	})
}

// appendPut appends a write of a key to the log of a node that is not running.
func appendPut(t *testing.T, n *raftstoretest.Node, key string) uint64 {
	t.Helper()
	index, err := appendRaw(n.Config, 0, command.MustEncode(command.Type_TYPE_TXN, raftstoretest.Set(key, "v")))
	require.NoError(t, err)
	return index
}

// The node has a snapshot and is encrypted, because the replay must read both.
func TestSkipAcceptsOnlyTheEntryThatFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		keyFile := filepath.Join(t.TempDir(), "key")
		require.NoError(t, os.WriteFile(keyFile, []byte(encryption.NewKeyLine()), 0o600))
		keys, err := encryption.ReadKeyFile(keyFile)
		require.NoError(t, err)
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.Encryption = keys }).Nodes[0]
		old := n.MustPut("old", "v")
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		n.Stop()
		require.NoError(t, os.RemoveAll(filepath.Join(n.Config.DataDir, startup.CheckpointFile)))
		before := appendPut(t, n, "before")
		bad, err := appendRaw(n.Config, 0, []byte{1, 99, 0})
		require.NoError(t, err)
		after := appendPut(t, n, "after")
		skip := func(index uint64) error { return offline.Skip(t.Context(), n.Config, index) }

		require.ErrorContains(t, skip(old), "can apply")
		require.ErrorContains(t, skip(before), "can apply")
		require.ErrorContains(t, skip(before), "can apply", "a second attempt")
		require.ErrorContains(t, skip(after), fmt.Sprintf("use --skip %d", bad))
		require.ErrorContains(t, skip(after+1), fmt.Sprintf("use --skip %d", bad))
		require.NoError(t, skip(bad))
		require.NoError(t, skip(bad), "a repetition")
		require.ErrorContains(t, skip(after), "can apply")
		require.ErrorContains(t, skip(after+1), "cluster reset")
		require.ErrorContains(t, skip(after+1), "no entry fails")
		require.NoDirExists(t, datadir.TrialDir(n.Config.DataDir))

		n.Start()
		for _, key := range []string{"old", "before", "after"} {
			require.Equal(t, "v", n.MustGet(key), key)
		}
	})
}

func TestSkipAcceptsAnEntryThatHasEndedItsProcess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		n.Stop()
		dir := n.Config.DataDir
		sound := appendPut(t, n, "sound")
		bad := appendPut(t, n, "bad")
		crash := func() {
			require.NoError(t, datadir.Make(datadir.TrialDir(dir)))
			require.NoError(t, os.WriteFile(offline.CrashMarker(dir, bad), nil, 0o600))
		}
		crash()
		require.ErrorContains(t, offline.Skip(t.Context(), n.Config, sound), "can apply")
		crash()
		require.NoError(t, offline.Skip(t.Context(), n.Config, bad))
		crash()
		n.Start()
		require.NoDirExists(t, datadir.TrialDir(dir))
	})
}

func TestASkippedEntryLeavesNoWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		n.MustPut("k", "v")
		n.Stop()
		bad, err := appendRaw(n.Config, 0, []byte{1, 99, 0})
		require.NoError(t, err)
		// The entry has written a large record before it failed.
		db, err := mvcc.Open(mvcc.Options{Dir: n.Config.DataDir}, nil)
		require.NoError(t, err)
		require.NoError(t, db.Store().Live().Write(largeWrite{index: bad, key: "kv:k"}))
		require.NoError(t, db.Close())

		require.NoError(t, offline.Skip(t.Context(), n.Config, bad))
		n.Start()
		require.Equal(t, "v", n.MustGet("k"))
	})
}

// largeWrite is store.Writes with one record of 10 kB.
type largeWrite struct {
	index uint64
	key   string
}

func (largeWrite) Len() int                   { return 1 }
func (largeWrite) Record(int) ([]byte, error) { return make([]byte, 10_000), nil }
func (w largeWrite) At(int) store.Write {
	return store.Write{Index: w.index, Key: []byte(w.key), Size: 10_000}
}

func TestNodesSkipTheSameEntries(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("k", "v")
		c.CheckEqual()
		for _, n := range c.Nodes {
			n.Isolate()
		}
		time.Sleep(2 * time.Second) // the leader steps down, so the logs stay equal during the stop
		for _, n := range c.Nodes {
			n.Stop()
			n.Rejoin()
		}
		const bad = 40
		for _, n := range c.Nodes {
			if _, err := appendRaw(n.Config, bad, []byte{1, 99, 0}); err != nil {
				t.Fatal(err)
			}
		}
		last := c.Nodes[2]
		for _, n := range c.Nodes[:2] {
			if err := offline.Skip(t.Context(), n.Config, bad); err != nil {
				t.Fatal(err)
			}
			n.Start()
		}
		c.Leader().MustPut("k", "w")
		last.Start()
		_, err := last.Store.PeerClient().Call(t.Context(), c.Leader().Store.NodeID(), c.Leader().Store.Addr(), 3, nil)
		if err == nil || !strings.Contains(err.Error(), "recover --skip") {
			t.Errorf("a node that skips nothing: %v", err)
		}
		last.Stop()
		if err := offline.Skip(t.Context(), last.Config, bad); err != nil {
			t.Fatal(err)
		}
		last.Start()
		c.CheckEqual()
	})
}

// appendRaw appends an entry to the log of a node that is not running, at an index that its log
// has not reached, or with 0 at the next one.
func appendRaw(cfg raftstore.Config, at uint64, data []byte) (index uint64, err error) {
	keys, _, err := encryption.OpenDirectory(cfg.DataDir, cfg.Encryption, false)
	if err != nil {
		return 0, err
	}
	logs, err := startup.OpenLog(cfg.Files(), keys)
	if err != nil {
		return 0, err
	}
	index, err = logs.LastIndex()
	if err == nil {
		term := logs.TermOf(index)
		for index++; index < at && err == nil; index++ {
			err = logs.StoreLogs([]*raft.Log{{Index: index, Term: term, Type: raft.LogNoop}})
		}
		err = errors.Join(err, logs.StoreLogs([]*raft.Log{
			{Index: index, Term: term, Type: raft.LogCommand, Data: data},
		}))
	}
	return index, errors.Join(err, logs.Close())
}
