package raftstore_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// engineFaults make a stopped node lose its engine.
var engineFaults = map[string]func(t *testing.T, dir string){
	"missing": func(t *testing.T, dir string) { remove(t, filepath.Join(dir, "engine")) },
	"corrupt": func(t *testing.T, dir string) { write(t, filepath.Join(dir, "engine", "CURRENT"), "nonsense\n") },
}

// lostWrite returns a stopped cluster of three. The first node has committed a write together with
// the second one, which has then lost its engine and the end of its log. The third lacks the write.
func lostWrite(t *testing.T, loseEngine func(*testing.T, string)) (*raftstoretest.Cluster, []*raftstoretest.Node) {
	t.Helper()
	c := raftstoretest.New(t, 3)
	all := append([]*raftstoretest.Node{c.Leader()}, c.Followers()...)
	all[0].MustPut("before", "1")
	c.CheckEqual()
	all[2].Stop()
	all[0].MustPut("k", "acknowledged")
	killed := volumeSnapshot(t, all[1]) // a stop would take a checkpoint, which reveals the loss
	all[1].Stop()
	all[0].Stop()
	dir := all[1].Config.DataDir
	remove(t, dir)
	require.NoError(t, os.CopyFS(dir, os.DirFS(killed)))
	path := glob(t, dir, "raft/*.wal")[0]
	require.NoError(t, os.Truncate(path, offsetOf(t, path, "acknowledged")))
	loseEngine(t, dir)
	return c, all
}

func requireNoLeader(t *testing.T, c *raftstoretest.Cluster) {
	t.Helper()
	synctest.Sleep(10 * time.Second)
	for _, n := range c.Up() {
		require.False(t, n.Store.IsLeader(), "%s leads without an acknowledged write", n.ID)
	}
}

func TestANodeWithoutItsEngineElectsNoLeaderThatLacksAWrite(t *testing.T) {
	for name, fault := range engineFaults {
		bubble.Run(t, name, func(t *testing.T) {
			c, all := lostWrite(t, fault)
			complete, damaged, behind := all[0], all[1], all[2]
			damaged.Start()
			behind.Start()
			requireNoLeader(t, c)
			damaged.Stop()
			damaged.Start() // its new engine is intact
			requireNoLeader(t, c)

			complete.Start()
			require.Equal(t, "acknowledged", damaged.MustGet("k"))

			// It has caught up, so it is an ordinary voter again.
			complete.Stop()
			damaged.Stop()
			damaged.Start()
			require.Equal(t, "acknowledged", c.Leader().MustGet("k"))
		})
	}
}

func TestNodesThatAllLostTheirEnginesElectTheNewestLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, all := lostWrite(t, engineFaults["missing"])
		for _, n := range []*raftstoretest.Node{all[2], all[1], all[0]} {
			engineFaults["missing"](t, n.Config.DataDir)
			n.Start()
		}
		require.Equal(t, "acknowledged", c.Leader().MustGet("k"))
		c.CheckEqual()
	})
}

func TestANodeWithoutItsEngineCanBeRecovered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, all := lostWrite(t, engineFaults["corrupt"])
		_, err := offline.Recover(t.Context(), all[1].Config, "", "", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		all[1].Start()
		require.Equal(t, "1", c.Leader().MustGet("before"))
	})
}
