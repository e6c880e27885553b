package raftstore_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// snapshotDamage is a change of one file of a snapshot. Without a change, the file is deleted.
type snapshotDamage struct {
	file   string
	change func([]byte) []byte
}

var (
	deleted        = snapshotDamage{file: "."}
	allDeleted     = snapshotDamage{file: ".."}
	flippedData    = snapshotDamage{"state.bin", func(b []byte) []byte { b[len(b)/2] ^= 1; return b }}
	unreadableMeta = snapshotDamage{"meta.json", func(b []byte) []byte { return b[1:] }}
	otherAddress   = snapshotDamage{"meta.json", func(b []byte) []byte {
		return bytes.Replace(b, []byte(`"Address":"`), []byte(`"Address":"9`), 1)
	}}
	// Raft sorts snapshots by term, so this one would stay ahead of its replacement.
	laterTerm = snapshotDamage{"meta.json", func(b []byte) []byte {
		return bytes.Replace(b, []byte(`"Term":`), []byte(`"Term":9`), 1)
	}}
)

// apply damages the only snapshot of a running node, after the check that follows its start.
func (d snapshotDamage) apply(t *testing.T, n *raftstoretest.Node) {
	t.Helper()
	time.Sleep(3 * time.Second)
	dirs := glob(t, n.Config.DataDir, "snapshots/*")
	require.Len(t, dirs, 1)
	path := filepath.Join(dirs[0], d.file)
	if d.change == nil {
		remove(t, path)
		return
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	write(t, path, string(d.change(b)))
}

// wantQuarantined checks that the node has kept what is left of the damaged snapshot.
func (d snapshotDamage) wantQuarantined(t *testing.T, n *raftstoretest.Node) {
	t.Helper()
	if d.change != nil {
		require.Len(t, glob(t, n.Config.DataDir, "damaged-snapshot-*"), 1, "the damaged snapshot was not replaced")
	}
}

func TestAnIdleNodeReplacesADamagedSnapshot(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, damage := range map[string]snapshotDamage{
		"data":     flippedData,
		"metadata": unreadableMeta,
		"term":     laterTerm,
		"deleted":  deleted,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			n := raftstoretest.Filled(t, true)
			damage.apply(t, n)
			time.Sleep(65 * time.Second)
			damage.wantQuarantined(t, n)
			require.Len(t, glob(t, n.Config.DataDir, "snapshots/*"), 1)
			require.NoError(t, n.Store.Degraded())
			require.NoError(t, restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "engine")) }))
			raftstoretest.CheckFilled(t, n)
		})
	}
}

func TestAStartReplacesADeletedSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 2 }).Nodes[0]
		for i := range 10 {
			n.MustPut(fmt.Sprint("k", i), "v")
		}
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		n.MustPut("after", "v")
		require.NoError(t, restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "snapshots")) }))
		time.Sleep(5 * time.Second)

		require.NoError(t, restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "engine")) }))
		require.Equal(t, "v", n.MustGet("k0"))
	})
}

// The follower does not wait for the periodic check.
func TestALeaderReplacesADamagedSnapshotForAFollower(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, damage := range map[string]snapshotDamage{
		"data": flippedData, "address": otherAddress, "metadata": unreadableMeta, "term": laterTerm,
		"deleted": deleted, "all deleted": allDeleted,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 2 })
			leader, away := c.Leader(), c.Followers()[0]
			away.Stop()
			for i := range 10 {
				leader.MustPut(fmt.Sprint("k", i), "v")
			}
			require.NoError(t, leader.Store.TakeSnapshot(t.Context()))
			damage.apply(t, leader)
			away.Start()
			time.Sleep(15 * time.Second)
			damage.wantQuarantined(t, leader)
			require.Equal(t, "v", away.MustGet("k9"))
			c.CheckEqual()
		})
	}
}
