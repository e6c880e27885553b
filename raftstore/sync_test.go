package raftstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// memory is a node without a disk.
func memory(t *testing.T, free int64) *raftstoretest.Node {
	t.Helper()
	n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
		cfg.InMemory = true
		cfg.MinFreeSpace = free
	}).Nodes[0]
	init := &command.ClusterInit{ClusterId: n.Store.ClusterID()}
	if _, err := n.Store.Apply(t.Context(), raftstore.Own("test", init)); err != nil {
		t.Fatal(err)
	}
	n.MustPut("k", "v")
	return n
}

// refused checks that a node on disk does not start with what is in dir.
func refused(t *testing.T, n *raftstoretest.Node, dir string) {
	t.Helper()
	cfg := n.Config
	cfg.InMemory, cfg.DataDir, cfg.MinFreeSpace = false, dir, 0
	s, err := raftstore.Open(cfg)
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, raftstore.ErrDamaged) {
		t.Errorf("a start on %s: %v", dir, err)
	}
}

// A disk without space fails a sync, but not the node.
func TestASyncToAFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := memory(t, 1<<60)
		dir := filepath.Join(t.TempDir(), "data")
		if _, err := n.Store.Sync(t.Context(), dir); !errors.Is(err, raftstore.ErrDiskFull) {
			t.Fatalf("synced: %v", err)
		}
		n.MustPut("after", "v")
		left, err := os.ReadDir(filepath.Join(dir, "snapshots"))
		if err != nil || len(left) > 0 {
			t.Errorf("left: %v, %v", left, err)
		}
		n.Stop()
		refused(t, n, dir)
	})
}

// A clean stop writes the state again. After any other end the directory has the state of the
// last Sync.
func TestSync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := memory(t, 0)
		dir, crashed := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "crashed")
		for _, value := range []string{"first", "second"} {
			n.MustPut("synced", value)
			if done, err := n.Store.Sync(t.Context(), dir); err != nil || done.Keys != 2 || done.Index == 0 {
				t.Fatalf("%+v, %v", done, err)
			}
		}
		if _, err := n.Store.Sync(t.Context(), crashed); !errors.Is(err, raftstore.ErrBadConfig) {
			t.Errorf("synced to a second directory: %v", err)
		}
		var lost uint64
		for range 10 {
			lost = n.MustPut("after", "v")
		}
		if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		n.Stop()
		n.Config.InMemory = false
		for _, c := range []struct{ dir, after string }{{crashed, ""}, {dir, "v"}} {
			n.Config.DataDir = c.dir
			n.Start()
			if got := n.MustGet("synced"); got != "second" {
				t.Errorf("%s: synced = %q", c.dir, got)
			}
			if got := n.MustGet("after"); got != c.after {
				t.Errorf("%s: after = %q, not %q", c.dir, got, c.after)
			}
			next := n.MustPut("next", "v")
			if next <= lost {
				t.Errorf("index %d after %d", next, lost)
			}
			if _, err := n.Store.FSM().Subscribe(fsm.Filter{}, lost); !errors.Is(err, mvcc.ErrCompacted) {
				t.Errorf("%s: a watch from index %d: %v", c.dir, lost, err)
			}
			n.Stop()
		}
	})
}

// With a gap in the log, the next snapshot would never end, and would block all writes.
func TestARestoreLeavesNoGapInALogInMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := memory(t, 0)
		restore(t, n, raftstoretest.Save(t, n, 0))
		if _, err := n.Store.Sync(t.Context(), filepath.Join(t.TempDir(), "data")); err != nil {
			t.Fatal(err)
		}
		n.MustPut("after", "v")
	})
}
