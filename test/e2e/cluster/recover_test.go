//go:build e2e

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// offline runs an offline command of the program under test.
func offline(n *harness.Node, args ...string) (string, error) { return offlineWith(n, nil, args...) }

// offlineWith is offline with more variables. A reset removes the node from its cluster first, so
// it is repeated after a refusal, for the reasons of leave.
func offlineWith(n *harness.Node, env []string, args ...string) (out string, err error) {
	_ = testkit.Poll(testkit.Timeout, func() error {
		cmd := exec.Command(n.Binary(), args...)
		cmd.Env = append(os.Environ(), env...)
		var b []byte
		b, err = cmd.CombinedOutput()
		out = string(b)
		if strings.Contains(out, "from its cluster, nothing was changed here") {
			return err
		}
		return nil
	})
	return out, err
}

// Two nodes of three are lost permanently. The third one has every acknowledged write after its
// recovery, and new nodes join it.
func TestRecoverAfterTheMajorityIsLost(t *testing.T) {
	harness.Parallel(t)
	c := withIDs(t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	load := c.StartWriters("before/", 4, 200)
	load.Run(t, time.Second)
	load.Stop()
	mustPut(t, n2, "last", "acknowledged")
	if err := wantValue(n1, "last", "acknowledged", 0); err != nil {
		t.Fatal(err)
	}
	recoverNode := []string{"cluster", "recover", "--data-dir", n1.DataDir, "--yes"}
	if out, err := offline(n1, recoverNode...); err == nil || !strings.Contains(out, "running") {
		t.Fatalf("recovering a running node: %v\n%s", err, out)
	}
	n2.Kill9()
	n3.Kill9()
	n1.Kill9()
	for _, n := range []*harness.Node{n2, n3} {
		if err := os.RemoveAll(n.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := offline(n1, recoverNode[:len(recoverNode)-1]...); err == nil || !strings.Contains(out, "--yes") {
		t.Fatalf("recovering without asking anybody: %v\n%s", err, out)
	}
	out, err := offline(n1, recoverNode...)
	if err != nil || !strings.Contains(out, "before-recovery-") {
		t.Fatalf("recovering: %v\n%s", err, out)
	}
	n1.Start()
	n1.WaitReady(testkit.Timeout)
	if err := wantValue(n1, "last", "acknowledged", 0); err != nil {
		t.Fatal(err)
	}
	n2.Start()
	n3.Start()
	c.WaitReady(testkit.Timeout)
	wantPeers(t, n1, 3)
	mustPut(t, n3, "after", "v")
	c.Verify(t, load.Ledger)
	c.SameDigest()
	for _, n := range c.Nodes {
		n.Restart()
		n.WaitReady(testkit.Timeout)
	}
	c.SameDigest()
}

// A bit flips in a file of a stopped node, or a file of its engine is missing. The node starts
// with all data, or it ends with an error and recovers: by itself at the next start, or with
// the command that the error names. It also gets its history back.
func TestADamagedNodeComesBack(t *testing.T) {
	harness.Parallel(t)
	c := harness.New(t, harness.Options{
		Nodes: 3,
		Env: settings("KONSUL_RAFT_TRAILING_LOGS", "300", "KONSUL_RAFT_SNAPSHOT_THRESHOLD", "1000",
			"KONSUL_RAFT_SNAPSHOT_INTERVAL", "300ms"),
	})
	for i, n := range c.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", fmt.Sprint("n", i+1))
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	victim := c.Nodes[2]
	load := c.StartWriters("past", 4, 200)
	load.Run(t, 0)
	load.Stop()
	damageHistory(t, c, victim, load.Ledger)
	putMany(t, c, victim, testkit.Size(3000, 13_000))
	putMany(t, c, victim, 200)
	r := rand.New(rand.NewPCG(3, 3))
	for _, pattern := range testkit.Size([]string{
		"engine/*/*.sst", blobFiles, "engine/*/MANIFEST", "raft/*.wal", "snapshots/*/state.bin",
		"checkpoint.json", "node-id",
	}, []string{
		"engine/*/*.sst", blobFiles, "engine/*/*.mem", "engine/*/*.vlog", "engine/*/MANIFEST", "engine/*/state.json",
		"engine/CURRENT",
		"raft/*.wal", "raft/state.json", "raft/vote.json", "snapshots/*/state.bin", "snapshots/*/meta.json",
		"snapshots/*/konsul.json",
		"checkpoint.json", "cluster.json", "cluster-state.json", "node-id", "incarnation", "engine/history/*/*",
	}) {
		for range testkit.Size(1, 4) {
			t.Run(pattern, func(t *testing.T) { damageOne(t, c, victim, pattern, r) })
			if t.Failed() {
				return
			}
		}
	}
	for _, pattern := range []string{"engine/*/MANIFEST", "engine/*/*.mem", blobFiles} {
		t.Run("removed "+pattern, func(t *testing.T) { damageOne(t, c, victim, pattern, nil) })
	}
	c.VerifyPast(t, load.Ledger)
}

// damageHistory flips a bit in the changes of a load. The node must notice it, and fetch them.
func damageHistory(t *testing.T, c *harness.Cluster, victim *harness.Node, l *harness.Ledger) {
	t.Helper()
	c.Verify(t, l)
	victim.Stop()
	for _, path := range globbed(t, victim, "engine/history/keys/*") {
		content := read(t, path)
		content[len(content)/4] ^= 1
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	victim.Start()
	victim.WaitReady(testkit.Timeout)
	c.VerifyPast(t, l)
	testkit.Until(t, "the report of the damage", func() bool {
		return strings.Contains(victim.Log(64<<20), "a file of the history is damaged")
	})
}

// damageOne flips a bit, chosen by r, in a file of a stopped node. If r is nil, it removes
// the file.
func damageOne(t *testing.T, c *harness.Cluster, victim *harness.Node, pattern string, r *rand.Rand) {
	t.Helper()
	if strings.HasPrefix(pattern, "snapshots") {
		// After a reset the node has no snapshot yet.
		putMany(t, c, victim, 1200)
		testkit.Eventually(t, "a snapshot", func() error {
			if found, err := filepath.Glob(filepath.Join(victim.DataDir, pattern)); err != nil || len(found) == 0 {
				return fmt.Errorf("there is none: %w", err)
			}
			return nil
		})
	}
	// Only a stop certainly writes a table, and makes all files of blobs durable.
	needsStop := pattern == "engine/*/*.sst" || pattern == blobFiles
	if !needsStop && (r == nil || r.IntN(2) == 0) {
		victim.Kill9()
	} else {
		victim.Stop()
	}
	found, err := filepath.Glob(filepath.Join(victim.DataDir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	if len(found) == 0 {
		require.False(t, needsStop, "there is no file to damage")
		victim.Start() // after a clean stop there is no memtable log
		victim.WaitReady(testkit.Timeout)
		return
	}
	path, at := found[0], -1
	if r == nil {
		err = os.Remove(path)
	} else {
		path = found[r.IntN(len(found))]
		at, err = flipBit(path, r)
	}
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, c.Nodes[0], "meanwhile", fmt.Sprint(at))
	reset, starts, before := false, 0, 0
	said := func() string { // the log of the last start
		all := victim.Log(64 << 20)
		return all[min(before, len(all)):]
	}
	testkit.Eventually(t, "the damaged node is back", func() error {
		if victim.Running() {
			if err := victim.TryReady(10 * time.Second); err != nil {
				return err
			}
			_, err := c.TrySameDigest()
			if err == nil && !victim.Running() { // the digests are only those of running nodes
				return errors.New("it has found the damage after it was ready")
			}
			return err
		}
		if starts > 0 {
			switch text := said(); {
			case strings.Contains(text, "konsul cluster reset") && !reset:
				reset = true
				out, err := offline(victim, "cluster", "reset", "--data-dir", victim.DataDir,
					"--http-addr", c.Nodes[0].HTTP, "--yes")
				if err != nil {
					return testkit.Permanent(fmt.Errorf("reset: %w\n%s", err, out))
				}
			case strings.Contains(text, "start the node again"):
			default:
				return testkit.Permanent(fmt.Errorf("byte %d of %s: it ended and does not say how to go on:\n%s",
					at, path, text))
			}
		}
		before = len(victim.Log(64 << 20))
		starts++
		if starts > 4 {
			return testkit.Permanent(fmt.Errorf("byte %d of %s: it does not come back:\n%s", at, path, said()))
		}
		return fmt.Errorf("start %d: %w", starts, victim.TryStart())
	})
	t.Logf("byte %d of %s: %d starts, reset %v", at, filepath.Base(path), starts, reset)
}

// flipBit flips a bit in the used part of the file.
func flipBit(path string, r *rand.Rand) (at int, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	at = r.IntN(max(1, len(bytes.TrimRight(b, "\x00"))))
	if len(b) > 0 {
		b[at] ^= 1 << r.IntN(8)
	}
	return at, os.WriteFile(path, b, 0o600)
}

// A cluster is lost, and a new one restores its backup. Clients still have the indexes of the
// writes after the backup, as fencing tokens and for compare-and-set.
//
// It happens twice with the same backup. A restore that only skips a fixed number of indexes would
// pass the first time, and then repeat the indexes of the second cluster.
func TestARestoreReusesNoIndex(t *testing.T) {
	harness.Parallel(t)
	n := harness.Start(t, harness.Options{}).Nodes[0]
	putOften := func(value string) (last uint64) {
		for range 50 {
			last = mustPut(t, n, "k", value)
		}
		return last
	}
	putOften("in the backup") // so that the backup is ahead of a new cluster
	backup := eventuallyOK(t, n, "GET", "/v1/snapshot", "").Body
	for range 2 {
		last := putOften("after the backup")
		n.Kill9()
		n = harness.Start(t, harness.Options{}).Nodes[0]
		eventuallyOK(t, n, "PUT", "/v1/snapshot", string(backup))
		if err := wantValue(n, "k", "in the backup", 0); err != nil {
			t.Fatal(err)
		}
		index := mustPut(t, n, "k", "after the restore")
		if index <= last {
			t.Fatalf("index %d is used again: the lost cluster had reached %d", index, last)
		}
	}
}
