package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func noWatermarkDelay(_ int, cfg *raftstore.Config) { cfg.History.NoWatermarkDelay = true }

// raiseWatermark makes a node with noWatermarkDelay read the states before index from its history.
func raiseWatermark(t *testing.T, n *raftstoretest.Node, index uint64) {
	t.Helper()
	testkit.Until(t, "the watermark of "+n.ID, func() bool {
		require.NoError(t, n.Store.Checkpoint())
		return n.Store.DB().Watermark() >= index
	})
}

// versions are the indexes at which the key "k" got the values 0, 1, 2 and so on.
type versions []uint64

// add writes some more versions, and returns the last index.
func (v *versions) add(n *raftstoretest.Node) (last uint64) {
	for range 5 {
		last = n.MustPut("k", fmt.Sprint(len(*v)))
		*v = append(*v, last)
	}
	return last
}

// read returns an error unless a node has every version.
func (v *versions) read(n *raftstoretest.Node) error {
	for i, index := range *v {
		got, err := n.Get("k", raftstore.ReadOptions{At: index})
		if err != nil {
			return err
		}
		if got != fmt.Sprint(i) {
			return testkit.Permanent(fmt.Errorf("%s has %q at index %d, want %d", n.ID, got, index, i))
		}
	}
	return nil
}

// await waits until a node has every version, and checks that a watch gets each of them once.
func (v *versions) await(t *testing.T, n *raftstoretest.Node) {
	t.Helper()
	testkit.Eventually(t, "the history of "+n.ID, func() error { return v.read(n) })
	sub, err := n.Store.FSM().Subscribe(fsm.Filter{Key: []byte("k")}, (*v)[0])
	require.NoError(t, err)
	defer sub.Close()
	seen := versions{(*v)[0]}
	for len(seen) < len(*v) {
		events, _, err := sub.Next(testkit.Context(t))
		require.NoError(t, err)
		for _, e := range events {
			require.Equal(t, fmt.Sprint(len(seen)), string(e.Record.Value))
			seen = append(seen, e.Index)
		}
	}
	require.Equal(t, *v, seen)
}

// The GC watermark is above the newest snapshot, so only the checkpoint lets a start keep the
// engine.
func TestARestartKeepsTheEngineAndTheHistory(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1, noWatermarkDelay)
		n := c.Leader()
		var v versions
		for range 2 { // without a snapshot, and with an older one
			last := v.add(n)
			raiseWatermark(t, n, last)
			n.Stop()
			n.Start()
			require.GreaterOrEqual(t, n.Store.StartedFrom(), last)
			require.GreaterOrEqual(t, n.Store.DB().Watermark(), last)
			v.await(t, c.Leader())
			require.NoError(t, n.Store.CutLog(t.Context()))
		}

		// The history also outlives an engine that is rebuilt.
		v.add(n)
		require.NoError(t, restart(t, n, func(dir string) {
			write(t, filepath.Join(dir, "engine", "CURRENT"), "nonsense\n")
		}))
		raiseWatermark(t, n, v.add(c.Leader()))
		v.await(t, n)
	})
}

func TestTheHistorySurvivesACatchUpOfEachNode(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, noWatermarkDelay)
		var v versions
		for _, behind := range c.Nodes {
			v.add(c.Leader())
			behind.Stop()
			missed := v.add(c.Leader())
			for _, n := range c.Up() {
				n.MustGet("k")
				require.NoError(t, n.Store.CutLog(t.Context()))
			}
			behind.Start()
			v.await(t, behind)
			require.GreaterOrEqual(t, behind.Store.SnapshotIndex(), missed)
		}
		for _, n := range c.Nodes {
			v.await(t, n)
		}
	})
}

func TestTheHistorySurvivesTheReplacementOfAllNodes(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		var v versions
		for _, old := range c.Up() {
			last := v.add(c.Leader())
			require.NoError(t, c.Leader().Store.CutLog(t.Context()))
			added := addVoter(t, c, "new-"+old.ID)
			require.GreaterOrEqual(t, added.Store.DB().Watermark(), last)
			c.MoveTo(added)
			require.NoError(t, added.Store.RemoveServer(t.Context(), old.ID))
			old.Stop()
			time.Sleep(time.Second)
		}
		for _, n := range c.Up() {
			v.await(t, n)
		}
	})
}

func TestALostFileOfTheHistoryIsFetchedAgain(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, damage := range map[string]func(t *testing.T, path string){
		"deleted":     remove,
		"all deleted": func(t *testing.T, path string) { remove(t, filepath.Dir(filepath.Dir(path))) },
		"truncated":   func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 20)) },
		"changed": func(t *testing.T, path string) {
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			file[20]++
			write(t, path, string(file))
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3, noWatermarkDelay)
			n := c.Followers()[0]
			var v versions
			for _, running := range []bool{false, true} {
				raiseWatermark(t, n, v.add(c.Leader()))
				n.Stop() // empties the cache
				if running {
					n.Start()
				}
				damage(t, glob(t, n.Config.DataDir, "engine/history/keys/*")[0])
				if !running {
					n.Start()
				}
				v.await(t, n)
			}
		})
	}
}

// A node that was down during the restore still has the old files. It gives them to no other node.
func TestARestoreBeginsANewHistory(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, noWatermarkDelay)
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		full := raftstoretest.Save(t, c.Leader(), 0)
		const undone = "ZQXJVKWPYG" // nothing repeats, so the compression keeps it
		old := c.Leader().MustPut("k", undone)
		oldFiles := func(n *raftstoretest.Node) []string {
			return clearFiles(t, filepath.Join(n.Config.DataDir, store.EngineDir, history.Dir), undone)
		}
		for _, n := range c.Nodes {
			raiseWatermark(t, n, old)
			require.NotEmpty(t, oldFiles(n))
		}
		down := c.Followers()[0]
		down.Stop()
		restored := restore(t, c.Leader(), full)
		var v versions
		v.add(c.Leader())
		require.NoError(t, c.Leader().Store.CutLog(t.Context()))
		down.Start()
		time.Sleep(10 * time.Second)
		for _, n := range c.Nodes {
			v.await(t, n)
			_, err := n.Get("k", raftstore.ReadOptions{At: old})
			require.ErrorIs(t, err, mvcc.ErrCompacted)
			require.Equal(t, restored, n.Store.DB().OldestSince())
			require.Empty(t, oldFiles(n))
		}
	})
}

func TestTheLossOfQuietChangesIsLoggedOnceAndMeasured(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		n := raftstoretest.New(t, 1, func(_ int, c *raftstore.Config) {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			c.History.NoWatermarkDelay = true
			c.History.MinBytes = 1 << 20
		}).Leader()
		// flood writes 150 values to the keys, and returns the gauges afterwards.
		flood := func(key func(i int) string) map[string]float64 {
			value := make([]byte, 16<<10)
			var last uint64
			for i := range 150 {
				rand.Read(value)
				last = n.MustPut(key(i), string(value))
				time.Sleep(100 * time.Millisecond)
			}
			raiseWatermark(t, n, last)
			require.NoError(t, n.Store.DB().History().Purge(t.Context()))
			time.Sleep(5 * time.Second)
			families, err := n.Reg.Gather()
			require.NoError(t, err)
			gauges := map[string]float64{}
			for _, f := range families {
				gauges[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
			}
			return gauges
		}
		const metric = "konsul_persistence_history_"

		gauges := flood(func(int) string { return "busy" })
		require.Greater(t, gauges[metric+"quiet_seconds"], gauges[metric+"seconds"])
		require.Zero(t, gauges[metric+"shortened"])
		require.Empty(t, log.Lines("the history has lost changes"))

		gauges = flood(func(i int) string { return fmt.Sprint("quiet/", i) })
		require.EqualValues(t, 1, gauges[metric+"shortened"])
		require.Len(t, log.Lines("the history has lost changes"), 1)
	})
}
