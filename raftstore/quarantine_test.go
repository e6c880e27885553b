package raftstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
			if err := n.TryStart(); !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(err.Error(), "konsul cluster reset") {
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
