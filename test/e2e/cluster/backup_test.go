//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A node is killed at each point of saving a backup. Afterwards the old file or the new one
// exists, complete, and the next start removes everything else.
func TestACrashAtAnyPointOfABackup(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 1, Variant: harness.Failpoints})
	n := c.Nodes[0]
	dir := filepath.Join(n.Dir, "backups")
	for i, point := range []string{
		"backup.after-create", "backup.after-stream", "backup.after-sync", "backup.after-rename",
	} {
		t.Run(point, func(t *testing.T) {
			mustPut(t, n, "round", fmt.Sprint(i))
			n.SetEnv("KONSUL_FAILPOINTS", "")
			n.Restart()
			n.WaitReady(testkit.Timeout)
			old := saveOnNode(t, n)
			mustPut(t, n, "round", fmt.Sprint(i, " again"))
			n.SetEnv("KONSUL_FAILPOINTS", point+"=kill")
			n.Restart()
			n.WaitReady(testkit.Timeout)
			_, err := n.Post(testkit.Context(t), "/backup", map[string]any{"path": "a.snap", "overwrite": true})
			if err == nil {
				t.Fatal("it was not killed")
			}
			n.SetEnv("KONSUL_FAILPOINTS", "")
			n.Restart()
			n.WaitReady(testkit.Timeout)
			entries, err := os.ReadDir(dir)
			if err != nil || len(entries) != 1 {
				t.Fatalf("in the backup directory: %v, %v", entries, err)
			}
			now := headerOf(t, filepath.Join(dir, "a.snap"))
			if renamed := point == "backup.after-rename"; renamed != (now.Index > old.Index) {
				t.Errorf("the backup is of index %d, the one before of %d", now.Index, old.Index)
			}
		})
	}
}

func saveOnNode(t *testing.T, n *harness.Node) snapshot.Header {
	t.Helper()
	a, err := n.Post(testkit.Context(t), "/backup", map[string]any{"path": "a.snap", "overwrite": true})
	if err == nil {
		err = a.Want(200)
	}
	if err != nil {
		t.Fatal(err)
	}
	return headerOf(t, filepath.Join(n.Dir, "backups", "a.snap"))
}

func headerOf(t *testing.T, path string) snapshot.Header {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h, _, err := snapshot.Verify(f)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// The leader is killed at each point of a restore. Afterwards all nodes have the old state or
// the new one, complete, and accept writes.
func TestACrashAtAnyPointOfARestore(t *testing.T) {
	harness.Parallel(t)
	points := []string{
		"restore.after-begin", "restore.after-piece", "restore.after-upload", "restore.before-replace",
		"replace.after-mkdir", "replace.after-load", "replace.after-fill", "replace.after-sync",
		"replace.before-switch", "replace.after-switch", "replace.after-swap",
		"restore.after-replace", "restore.after-commit",
	}
	jumps := []string{"restore.before-jump", "restore.jump-stored", "raftlog.after-cut", "restore.after-jump"}
	if testing.Short() {
		points = []string{
			"restore.after-piece", "restore.before-replace", "replace.after-switch", "restore.after-commit",
		}
	}
	c := harness.Start(t, harness.Options{Nodes: 3, Variant: harness.Failpoints})
	for i := range 40 {
		mustPut(t, c.Nodes[i%3], fmt.Sprintf("state/%02d", i), "new")
	}
	file := backupOf(t, c.Nodes[0])
	for _, point := range append(points, jumps...) {
		t.Run(point, func(t *testing.T) {
			for i := range 50 {
				mustPut(t, c.Nodes[i%3], fmt.Sprintf("state/%02d", i), "old")
			}
			crashInRestore(t, c, file, point)
			oldOrNew(t, c)
		})
	}
}

// crashInRestore kills the leader at point while it restores file, and starts it again after
// the others accept writes.
func crashInRestore(t *testing.T, c *harness.Cluster, file []byte, point string) {
	t.Helper()
	victim := c.Nodes[0]
	victim.SetEnv("KONSUL_FAILPOINTS", point+"=kill")
	victim.Restart()
	victim.WaitReady(testkit.Timeout)
	testkit.Eventually(t, "a restore without an election", func() error {
		if !victim.Running() { // it has reached the point as a follower
			return nil
		}
		term, err := lead(t, victim)
		if err != nil {
			return err
		}
		status, err := putSnapshot(testkit.Context(t), victim, file)
		// After an election on a busy machine the victim does not reach the points of a leader.
		if s, down := victim.Status(testkit.Context(t)); down == nil && (s.Term != term || s.State != "leader") {
			return fmt.Errorf("the leader of term %d is a %s in term %d", term, s.State, s.Term)
		}
		if err == nil && point != "restore.after-jump" { // the answer may be sent before the crash
			t.Fatalf("it was not killed: status %d", status)
		}
		return nil
	})
	victim.WaitExit(t)
	other := c.Other(victim)
	testkit.Eventually(t, "the others to go on", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := other.Put(ctx, "after/"+point, []byte("x"), "")
		return err
	})
	victim.SetEnv("KONSUL_FAILPOINTS", "")
	victim.Start()
	c.WaitReady(testkit.Timeout)
}

// oldOrNew checks that all nodes have one of the two complete states, and that no temporary
// files are left.
func oldOrNew(t *testing.T, c *harness.Cluster) {
	t.Helper()
	mustPut(t, c.Nodes[1], "goes/on", "x")
	c.SameDigest()
	for _, n := range c.Nodes {
		list, err := n.List(testkit.Context(t), "state/", "")
		if err != nil {
			t.Fatal(err)
		}
		count := map[string]int{}
		for _, e := range list {
			count[e.Value]++
		}
		before, after := count["old"] == 50 && count["new"] == 0, count["new"] == 40 && count["old"] == 0
		if !before && !after {
			t.Fatalf("%s has %v", n.Name, count)
		}
		if len(list) == 0 {
			t.Fatalf("%s has nothing", n.Name)
		}
	}
	nothingLeft(t, c.Nodes[0])
	if left, err := filepath.Glob(filepath.Join(c.Nodes[0].DataDir, "spool", "*")); err != nil || len(left) > 0 {
		t.Errorf("left over: %v, %v", left, err)
	}
}

// lead returns the term in which a node leads. Otherwise it requests a transfer to the node, and
// returns an error.
func lead(t *testing.T, n *harness.Node) (term uint64, err error) {
	t.Helper()
	s, err := n.Status(testkit.Context(t))
	if err != nil || (s.LeaderID == s.NodeID && s.State == "leader") {
		return s.Term, err
	}
	_, err = n.Post(testkit.Context(t), "/cluster/transfer", map[string]string{"to": s.NodeID})
	return 0, errors.Join(fmt.Errorf("%s leads", s.LeaderID), err)
}

func backupOf(t *testing.T, n *harness.Node) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(testkit.Context(t), http.MethodGet, "http://"+n.HTTP+"/snapshot", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("status %d, %v", resp.StatusCode, err)
	}
	return b
}

func putSnapshot(ctx context.Context, n *harness.Node, file []byte) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+n.HTTP+"/snapshot", bytes.NewReader(file))
	if err != nil {
		return 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, b)
	}
	return resp.StatusCode, err
}

// A node is killed at each point of creating a data directory from a backup.
func TestACrashAtAnyPointOfAnOfflineRestore(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	mustPut(t, c.Nodes[0], "a", "saved")
	dir := t.TempDir()
	file := filepath.Join(dir, "a.snap")
	if err := os.WriteFile(file, backupOf(t, c.Nodes[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "data", "lost+found"), 0o755); err != nil { // as a new volume
		t.Fatal(err)
	}
	binary := harness.Binary(t, harness.Failpoints)
	for _, point := range []string{
		"offline.after-marker", "write.data/node-id", "offline.after-identity", "offline.after-log",
		"offline.before-close", "offline.before-finish",
		"offline.after-finish", "offline.removed.UNUSED", "offline.removed.cluster.json", "offline.after-finish", "",
	} {
		data := filepath.Join(dir, "data")
		cmd := exec.CommandContext(t.Context(), binary, "backup", "restore", file, "--data-dir", data,
			"--node-id", "restored-1")
		cmd.Env = append(os.Environ(), "KONSUL_FAILPOINTS="+point+"=kill")
		b, err := cmd.CombinedOutput()
		out := string(b)
		switch {
		case point == "" && (err != nil || !strings.Contains(out, "as the new cluster")):
			t.Fatalf("%v: %s", err, out)
		case point != "" && err == nil:
			t.Fatalf("%s: it was not killed: %s", point, out)
		case point != "" && point != "offline.after-finish":
			b, _ := exec.CommandContext(testkit.Context(t), binary, "--data-dir", data, "--port=0").CombinedOutput()
			if !strings.Contains(string(b), "repeat `konsul backup restore") {
				t.Fatalf("%s: a start says: %s", point, b)
			}
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 2 {
		t.Fatalf("left over: %v, %v", entries, err)
	}
	fresh := harness.New(t, harness.Options{Nodes: 1, DataDir: func(int) string { return filepath.Join(dir, "data") }})
	fresh.Nodes[0].SetEnv("KONSUL_RAFT_NODE_ID", "restored-1") // another id would be refused
	fresh.Nodes[0].Start()
	fresh.WaitReady(testkit.Timeout)
	if err := wantValue(fresh.Nodes[0], "a", "saved", 0); err != nil {
		t.Fatal(err)
	}
}
