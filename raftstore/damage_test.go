package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A start after a clean stop continues from what is durable in the engine: it applies nothing
// again, though there is no snapshot.
func TestStartGoesOnFromACheckpoint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, false)
		before := n.Store.AppliedIndex()
		if err := restart(t, n, func(string) {}); err != nil {
			t.Fatal(err)
		}
		if from := n.Store.StartedFrom(); from < before {
			t.Errorf("started from %d, %d was applied", from, before)
		}
		raftstoretest.CheckFilled(t, n)
		// A checkpoint is no snapshot: without the engine the log is applied from its start.
		if err := restart(t, n, func(dir string) { remove(t, filepath.Join(dir, "engine")) }); err != nil {
			t.Fatal(err)
		}
		if from := n.Store.StartedFrom(); from != 0 {
			t.Errorf("started from %d without an engine", from)
		}
		raftstoretest.CheckFilled(t, n)
		// A damaged one does no harm.
		damage := func(dir string) { write(t, filepath.Join(dir, "checkpoint.json"), `{"index":99}`) }
		if err := restart(t, n, damage); err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
	})
}

// TestFlippedBits flips bits in a stopped node's files, except for the engine's, which have
// their own tests. The node serves all its data, or does not start and names the recovery steps.
func TestFlippedBits(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		for i := range 30 {
			n.MustPut(fmt.Sprintf("more%d", i), strings.Repeat("v", 100*i))
		}
		n.Stop()
		dir := n.Config.DataDir
		whole := filepath.Join(t.TempDir(), "whole")
		if err := os.CopyFS(whole, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		var files []string
		for _, pattern := range []string{
			"raft/*.wal", "raft/state.json", "raft/vote.json", "snapshots/*/*", "checkpoint.json", "cluster.json",
			"node-id", "incarnation",
		} {
			found := glob(t, whole, pattern)
			if len(found) == 0 {
				t.Errorf("no %s", pattern)
			}
			files = append(files, found...)
		}
		r := rand.New(rand.NewPCG(1, 8))
		refused, served := 0, 0
		for _, file := range files {
			name, err := filepath.Rel(whole, file)
			if err != nil {
				t.Fatal(err)
			}
			rounds := testkit.Size(1, 3)
			if filepath.Ext(name) == ".wal" {
				rounds = testkit.Size(5, 20)
			}
			for range rounds {
				remove(t, dir)
				if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
					t.Fatal(err)
				}
				what := flip(t, filepath.Join(dir, name), r)
				if err := n.TryStart(); err != nil {
					refused++
					if (!errors.Is(err, raftstore.ErrDamaged) && !errors.Is(err, raftstore.ErrBadConfig)) ||
						!strings.Contains(err.Error(), dir) {
						t.Errorf("%s: not a clear refusal: %v", what, err)
					}
					continue
				}
				served++
				if got := n.Store.NodeID(); got != n.ID {
					t.Errorf("%s: it calls itself %s", what, got)
				}
				raftstoretest.CheckFilled(t, n)
				for i := range 30 {
					if got := n.MustGet(fmt.Sprintf("more%d", i)); got != strings.Repeat("v", 100*i) {
						t.Errorf("%s: wrong value of more%d", what, i)
					}
				}
				n.MustPut("after", "1")
				n.Stop()
			}
		}
		t.Logf("%d refused, %d served", refused, served)
		remove(t, dir)
		if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
			t.Fatal(err)
		}
		n.Start()
	})
}

// A file of the engine is missing after a kill. Badger would open without it, and without its
// data. The engine is rebuilt.
func TestRemovedFiles(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, pattern := range []string{"engine/*/MANIFEST", "engine/*/*.mem", "engine/*/state.json"} {
		bubble.Run(t, filepath.Base(pattern), func(t *testing.T) {
			n := raftstoretest.Filled(t, true)
			killed := volumeSnapshot(t, n)
			err := restart(t, n, func(dir string) {
				remove(t, dir)
				if err := os.CopyFS(dir, os.DirFS(killed)); err != nil {
					t.Fatal(err)
				}
				found := glob(t, dir, pattern)
				if len(found) == 0 {
					t.Fatal("none there")
				}
				for _, path := range found {
					remove(t, path)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			raftstoretest.CheckFilled(t, n)
			if left := glob(t, n.Config.DataDir, "engine/1"); len(left) > 0 {
				t.Error("the damaged engine was kept")
			}
		})
	}
}

// The log's file is truncated: whatever is missing, the start says that the log is damaged and
// what can be done.
func TestCutOffLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		for i := range 30 {
			n.MustPut(fmt.Sprintf("more%d", i), strings.Repeat("v", 1000))
		}
		n.Stop()
		path := glob(t, n.Config.DataDir, "raft/*.wal")[0]
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		used := len(bytes.TrimRight(whole, "\x00"))
		for size := 0; size < used; size += testkit.Size(5, 1) * 997 {
			write(t, path, string(whole[:size]))
			err := n.TryStart()
			if !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(err.Error(), "cluster reset") ||
				!strings.Contains(err.Error(), n.Config.DataDir) {
				t.Errorf("%d of %d bytes: not a clear refusal: %v", size, used, err)
			}
			if err == nil {
				n.Stop()
			}
		}
		write(t, path, string(whole))
		n.Start()
		raftstoretest.CheckFilled(t, n)
	})
}

// A rebuild of the engine must not hide that the log has lost acknowledged entries: this node could
// help to elect a leader that lacks them.
func TestACutOffLogBesideALostEngine(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		n.MustPut("last", "marked")
		err := restart(t, n, func(dir string) {
			path := glob(t, dir, "raft/*.wal")[0]
			require.NoError(t, os.Truncate(path, offsetOf(t, path, "marked")))
			remove(t, filepath.Join(dir, "engine"))
		})
		require.ErrorIs(t, err, raftstore.ErrDamaged, "the node has started without an acknowledged write")

		// The last node of a cluster can still be recovered with the entries that it has.
		_, err = offline.Recover(t.Context(), n.Config, "", "", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		n.Start()
		raftstoretest.CheckFilled(t, n)
	})
}

// With an old vote file, the node could vote twice in one term.
func TestAVoteFileThatIsOlderThanTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		path := filepath.Join(n.Config.DataDir, "raft", "vote.json")
		old, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, restart(t, n, func(string) {}))
		c.Leader().MustPut("k", "of a later term")

		err = restart(t, n, func(string) { write(t, path, string(old)) })
		require.ErrorIs(t, err, raftstore.ErrDamaged)
		require.ErrorContains(t, err, path)

		_, err = offline.Recover(t.Context(), n.Config, "", "", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		n.Start()
		require.Equal(t, "of a later term", c.Leader().MustGet("k"))
	})
}

// offsetOf returns where a file has text.
func offsetOf(t *testing.T, path, text string) int64 {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	at := bytes.Index(b, []byte(text))
	require.GreaterOrEqual(t, at, 0, "%s lacks %q", path, text)
	return int64(at)
}

func flip(t *testing.T, path string, r *rand.Rand) (what string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	used := len(bytes.TrimRight(b, "\x00"))
	at := r.IntN(max(used, 1))
	b[at] ^= 1 << r.IntN(8)
	write(t, path, string(b))
	return fmt.Sprintf("%s: byte %d of %d", filepath.Base(path), at, used)
}

// A damaged entry below the applied index does no harm: a follower that needs it gets a
// snapshot.
func TestSnapshotStandsInForADamagedEntry(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader := c.Leader()
		away := c.Followers()[0]
		away.MustPut("before", "1")
		away.Stop()
		for i := range 20 {
			leader.MustPut(fmt.Sprintf("k%d", i), "marked-"+fmt.Sprint(i))
		}
		path := glob(t, leader.Config.DataDir, "raft/*.wal")[0]
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte("M"), offsetOf(t, path, "marked-7")); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		leader.Store.ForgetLogCache()
		away.Start()
		if got := away.MustGet("k7"); got != "marked-7" {
			t.Fatalf("got %q", got)
		}
		c.CheckEqual()
	})
}

// A file that a newer version wrote is refused by its name, and nothing is changed.
func TestNewerFormatsAreRefused(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{
		"engine/*/state.json", "raft/state.json", "cluster.json", "checkpoint.json", "snapshots/*/konsul.json",
	} {
		bubble.Run(t, pattern, func(t *testing.T) {
			n := raftstoretest.Filled(t, true)
			var path, was string
			err := restart(t, n, func(dir string) {
				path = glob(t, dir, pattern)[0]
				b, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				was = string(b)
				if err := statefile.Write(path, 99, map[string]string{"what": "is to come"}); err != nil {
					t.Fatal(err)
				}
			})
			if !errors.Is(err, statefile.ErrTooNew) ||
				(!strings.Contains(err.Error(), filepath.Base(path)) && !strings.Contains(err.Error(), "snapshot")) {
				t.Fatalf("starting on a newer %s: %v", path, err)
			}
			write(t, path, was)
			if err := n.TryStart(); err != nil {
				t.Fatal(err)
			}
			raftstoretest.CheckFilled(t, n)
		})
	}
}

// A kill between any two steps of Quarantine: no node starts on the directory, the node's name
// is known, and the next call completes it. failpoint tests in test/e2e/cluster kill.
func TestQuarantineGoesOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		cluster := n.Store.ClusterID()
		n.Stop()
		dir := n.Config.DataDir
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		moving := filepath.Join(dir, "damaged-20260102-030405.moving")
		if err := os.Mkdir(moving, 0o700); err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			err := n.TryStart()
			if !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(err.Error(), "konsul cluster reset") {
				t.Fatalf("before %s was moved: %v", e.Name(), err)
			}
			if id, err := datadir.NodeIDOf(dir); err != nil || id != n.ID {
				t.Fatal(id, err)
			}
			if id := datadir.ClusterIDOf(dir); id != cluster {
				t.Fatalf("before %s was moved: of cluster %q", e.Name(), id)
			}
			if to, moved := datadir.Quarantined(dir); moved {
				t.Fatal("all is said to be in ", to)
			}
			if e.Name() == "LOCK" || e.Name() == "snapshots" {
				continue
			}
			if err := os.Rename(filepath.Join(dir, e.Name()), filepath.Join(moving, e.Name())); err != nil {
				t.Fatal(err)
			}
		}
		to, err := datadir.Quarantine(dir)
		if err != nil || to != strings.TrimSuffix(moving, ".moving") {
			t.Fatal(to, err)
		}
		for _, e := range entries {
			if e.Name() == "LOCK" {
				continue
			}
			if _, err := os.Stat(filepath.Join(to, e.Name())); err != nil {
				t.Error(err)
			}
		}
		if got, moved := datadir.Quarantined(dir); !moved || got != to {
			t.Error(got, moved)
		}
		if id := datadir.ClusterIDOf(dir); id != "" {
			t.Errorf("a new node, of cluster %q", id)
		}
		if again, err := datadir.Quarantine(dir); err != nil || again == to {
			t.Error(again, err)
		}
		n.Start() // as a new node
	})
}

// Leftovers of files and copies that a killed process was writing are removed.
func TestUnfinishedFilesGo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		dir := n.Config.DataDir
		left := []string{
			"checkpoint.json.tmp", "cluster-state.json.tmp", "raft/state.json.tmp", "engine/CURRENT.tmp",
			"engine/1/state.json.tmp",
			"before-recovery-20260102-030405.making/cluster.json",
		}
		err := restart(t, n, func(dir string) {
			for _, name := range left {
				if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
					t.Fatal(err)
				}
				write(t, filepath.Join(dir, name), "half")
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		raftstoretest.CheckFilled(t, n)
		for _, name := range left {
			if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s is still there: %v", name, err)
			}
		}
		if found := glob(t, dir, "before-*"); len(found) > 0 {
			t.Error("left behind: ", found)
		}
	})
}
