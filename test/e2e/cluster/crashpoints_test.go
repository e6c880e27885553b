//go:build e2e

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// crash is an operation of a running node, and the points at which the node is killed during
// it. The short form uses only the first points.
type crash struct {
	name   string
	points []string
	short  int
	do     func(t *testing.T, n *harness.Node)
}

// asked sends the request without waiting for the answer, because the node will be killed.
func asked(target string) func(*testing.T, *harness.Node) {
	return func(t *testing.T, n *harness.Node) {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		t.Cleanup(cancel)
		go func() { _, _ = n.Post(ctx, target, struct{}{}) }()
	}
}

// A node is killed between every two steps of operations that change its files. Afterwards it
// has all acknowledged writes, also in its history, and no leftover files.
func TestACrashAtAnyPointOfUpkeep(t *testing.T) {
	harness.Parallel(t)
	snapshot, compact := asked("/cluster/snapshot"), asked("/admin/compact")
	r := newCrashRig(t)
	for _, c := range []crash{
		{
			name:   "watermark",
			do:     snapshot,
			short:  1,
			points: []string{"watermark.after-state", "watermark.after-raise", "watermark.after-discard"},
		},
		{
			name:  "compaction",
			short: 1,
			points: []string{
				"compact.after-read", "compact.after-flatten", "compact.after-watermark", "compact.after-touch",
			},
			do: func(t *testing.T, n *harness.Node) {
				t.Helper()
				snapshotNow(t, n) // the versions below it are garbage
				compact(t, n)
			},
		},
		{
			name:   "history",
			do:     snapshot,
			short:  1,
			points: []string{"history.after-sync", "history.after-rename", "history.before-write"},
		},
		{name: "checkpoint", short: 2, points: []string{
			"durable.after-state", "write.data/checkpoint.json", "checkpoint.before-durable", "durable.after-sync",
			"durable.after-offsets", "write.1/state.json",
			"wrote.1/state.json", "checkpoint.after-durable", "wrote.data/checkpoint.json", "checkpoint.after-write",
		}, do: func(t *testing.T, n *harness.Node) {
			t.Helper()
			// The last snapshot is taken at the stop; an earlier one may have reached the point.
			if err := syscall.Kill(n.PID(), syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
				t.Error(err)
			}
		}},
	} {
		for _, point := range c.points[:testkit.Size(c.short, len(c.points))] {
			t.Run(c.name+"/"+strings.ReplaceAll(point, "/", "_"), func(t *testing.T) { r.crash(t, point, c.do) })
			if t.Failed() {
				return
			}
		}
	}
	r.start(t, "")
	if strings.Contains(r.n.Log(64<<20), "the engine is rebuilt") {
		t.Error("a crash was taken for damage")
	}
}

// A start after a kill seals the open file of the history, and replaces the changes that it applies
// again. The node is killed during that, and then while it drops the history.
func TestACrashWhileTheHistoryIsRepairedOrDropped(t *testing.T) {
	testkit.Long(t)
	r := newCrashRig(t)
	for _, point := range []string{"history.after-sync", "history.after-rename", "history.before-write"} {
		r.crash(t, "checkpoint.after-durable", func(_ *testing.T, n *harness.Node) { n.Terminate() })
		r.launch(t, point+"=kill")
		r.dies(t, point)
	}
	r.start(t, "")
	leaked := mustPut(t, r.n, "secret", "leaked")
	mustPut(t, r.n, "secret", "replaced")
	r.n.Stop()
	files := globbed(t, r.n, "engine/history/*/*")
	require.True(t, r.launch(t, "history.after-remove=kill"))
	r.n.MarkDown()
	_, _ = r.n.Post(testkit.Context(t), "/admin/compact", map[string]bool{"drop_history": true})
	r.dies(t, "history.after-remove")

	r.launch(t, "")
	_, err := r.n.Read(testkit.Context(t), "secret", fmt.Sprint("at=", leaked))
	require.ErrorContains(t, err, "compacted")
	require.NoError(t, wantValue(r.n, "secret", "replaced", 0))
	testkit.Until(t, "the removal of the old files", func() bool {
		return !slices.ContainsFunc(files, func(path string) bool {
			_, err := os.Stat(path)
			return err == nil
		})
	})
}

// crashRig is a cluster of one node that is killed repeatedly.
type crashRig struct {
	c *harness.Cluster
	n *harness.Node
	// ledgers are the writes before each crash.
	ledgers []*harness.Ledger
}

func newCrashRig(t *testing.T, env ...string) *crashRig {
	t.Helper()
	env = append(env, "BADGER_MEMTABLE_SIZE", "8MB", "KONSUL_MAINTENANCE_INTERVAL", "0")
	c := harness.New(t, harness.Options{Nodes: 1, Variant: harness.Failpoints, Env: settings(env...)})
	r := &crashRig{c: c, n: c.Nodes[0]}
	r.start(t, "")
	return r
}

// crash checks the state after the previous crash, starts the node with a crash at point, and
// runs do under load to reach the point. The node may end earlier, because it also runs some of
// these operations by itself.
func (r *crashRig) crash(t *testing.T, point string, do func(*testing.T, *harness.Node)) {
	t.Helper()
	r.start(t, "")
	if strings.HasPrefix(point, "history.") {
		r.n.Stop() // after a kill, the start itself would reach the point
	}
	if !r.launch(t, point+"=kill;watermark.no-delay=on") {
		return
	}
	r.n.MarkDown()
	load := r.c.StartWriters(fmt.Sprintf("crash%d", len(r.ledgers)), 2, 2000)
	defer load.Stop()
	harness.Hold(t.Context(), 200*time.Millisecond)
	testkit.Until(t, "some writes", func() bool { return load.Acked() >= 30 || !r.n.Running() })
	do(t, r.n)
	r.dies(t, point)
	load.Stop()
	r.ledgers = append(r.ledgers, load.Ledger)
}

// launch starts or restarts the node with failpoints. It returns false if the node has ended.
func (r *crashRig) launch(t *testing.T, failpoints string) bool {
	t.Helper()
	r.stop(t)
	r.n.SetEnv("KONSUL_FAILPOINTS", failpoints)
	r.n.Start()
	if err := r.n.TryReady(testkit.Timeout); err != nil {
		if r.n.Running() || failpoints == "" {
			t.Fatal(err)
		}
		return false
	}
	return true
}

// start launches the node and checks its state. It returns false if the node has ended.
func (r *crashRig) start(t *testing.T, failpoints string) bool {
	t.Helper()
	if !r.launch(t, failpoints) {
		return false
	}
	for _, l := range r.ledgers {
		l.NoWrongErrors(t)
		r.c.Verify(t, l)
		r.c.VerifyPast(t, l)
	}
	nothingLeft(t, r.n)
	return true
}

// stop kills the node if it is running.
func (r *crashRig) stop(t *testing.T) {
	t.Helper()
	if r.n.Running() {
		r.n.Kill9()
	}
}

func (r *crashRig) dies(t *testing.T, point string) {
	t.Helper()
	r.n.WaitExit(t)
	if log := r.n.Log(4000); strings.Contains(log, "panic:") {
		t.Fatalf("%s: it was not killed:\n%s", point, log)
	}
}

// nothingLeft waits until a node's data directory has no temporary files and only one engine.
func nothingLeft(t *testing.T, n *harness.Node) {
	t.Helper()
	testkit.Eventually(t, "no leftovers", func() error {
		var left []string
		err := filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			switch filepath.Ext(path) {
			case ".tmp", ".making", ".moving":
				left = append(left, path)
			}
			return err
		})
		engines, gerr := filepath.Glob(filepath.Join(n.DataDir, "engine", "[0-9]*"))
		if len(engines) != 1 {
			left = append(left, engines...)
		}
		if _, err := os.Stat(filepath.Join(n.DataDir, "recovering.json")); err == nil {
			left = append(left, "recovering.json")
		}
		err = errors.Join(err, gerr)
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("left behind: %v", left)
		}
		return err
	})
}

// After damage the engine is rebuilt, from the log and then from a snapshot. The node is killed
// between every two steps.
func TestACrashAtAnyPointOfMakingTheEngineAnew(t *testing.T) {
	harness.Parallel(t)
	r := newCrashRig(t)
	load := r.c.StartWriters("before", 4, 2000)
	load.Run(t, 300*time.Millisecond)
	load.Stop()
	r.ledgers = append(r.ledgers, load.Ledger)
	points := []string{
		"wrote.engine/CURRENT", "engine.after-open", "engine.before-reset", "engine.after-mkdir",
		"write.engine/CURRENT", "engine.after-reset",
	}
	restored := []string{"replace.after-switch", "replace.after-fill"}
	for i, point := range append(points[:testkit.Size(1, len(points))], restored[:testkit.Size(1, len(restored))]...) {
		t.Run(strings.ReplaceAll(point, "/", "_"), func(t *testing.T) {
			if strings.HasPrefix(point, "replace.") {
				snapshotNow(t, r.n)
			}
			r.n.Kill9()
			patterns := []string{"engine/*/MANIFEST", "engine/*/*.mem"}
			lost := testkit.Size(patterns[0], patterns[i%2])
			for _, path := range globbed(t, r.n, lost) {
				if err := os.Remove(path); err != nil {
					t.Fatal(err)
				}
			}
			if r.start(t, point+"=kill") {
				t.Fatal("it was not killed")
			}
			r.dies(t, point)
			r.start(t, "")
		})
		if t.Failed() {
			return
		}
	}
}

func globbed(t *testing.T, n *harness.Node, pattern string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(n.DataDir, pattern))
	if err != nil || len(found) == 0 {
		t.Fatalf("no %s: %v", pattern, err)
	}
	return found
}

// The master key is replaced. A node that is killed during that starts with both keys, and then
// with the new one alone.
func TestACrashAtAnyPointOfReplacingTheKey(t *testing.T) {
	harness.Parallel(t)
	dir := t.TempDir()
	keyFile := filepath.Join(dir, "0.key")
	r := newCrashRig(t, "KONSUL_ENCRYPTION_KEY_FILE", writeKey(t, keyFile))
	mustPut(t, r.n, "secret", "kept")
	points := []string{"write.data/encryption.json", "wrote.data/encryption.json", "keys.after-replace"}
	for i, point := range points[:testkit.Size(1, len(points))] {
		t.Run(strings.ReplaceAll(point, "/", "_"), func(t *testing.T) {
			next, both := filepath.Join(dir, fmt.Sprint(i+1, ".key")), filepath.Join(dir, fmt.Sprint(i+1, "both.key"))
			writeKey(t, next)
			if err := os.WriteFile(both, append(read(t, next), read(t, keyFile)...), 0o600); err != nil {
				t.Fatal(err)
			}
			r.n.Kill9()
			r.n.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", both)
			if r.start(t, point+"=kill") {
				t.Fatal("it was not killed")
			}
			r.dies(t, point)
			r.start(t, "")
			r.n.Kill9()
			r.n.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", next)
			r.start(t, "")
			if err := wantValue(r.n, "secret", "kept", 0); err != nil {
				t.Fatal(err)
			}
			keyFile = next
		})
	}
}

// writeKey creates a key file.
func writeKey(t *testing.T, path string) string {
	t.Helper()
	if out, err := exec.Command(harness.Binary(t, harness.Failpoints), "keygen", path).CombinedOutput(); err != nil {
		t.Fatalf("keygen: %v\n%s", err, out)
	}
	return path
}

// killedAt runs an offline command that is killed at point.
func killedAt(t *testing.T, n *harness.Node, point string, args ...string) {
	t.Helper()
	out, err := offlineWith(n, []string{"KONSUL_FAILPOINTS=" + point + "=kill"}, args...)
	if err == nil || !strings.Contains(err.Error(), "killed") {
		t.Fatalf("%s: the command was not killed: %v\n%s", point, err, out)
	}
}

// `cluster reset` and `cluster recover` are killed between every two steps. Repeating the
// command completes it. A node started before that has the old state or the new one, or refuses
// to start.
func TestACrashAtAnyPointOfResetAndRecover(t *testing.T) {
	harness.Parallel(t)
	c := harness.New(t, harness.Options{Nodes: 3, Variant: harness.Failpoints})
	for i, n := range c.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", fmt.Sprint("n", i+1))
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	load := c.StartWriters("before", 4, 2000)
	load.Run(t, 300*time.Millisecond)
	load.Stop()
	for _, point := range testkit.Size(
		[]string{"reset.moved.node-id"},
		[]string{
			"reset.moved.node-id", "reset.after-leave", "reset.after-mkdir", "reset.moved.cluster.json",
			"reset.moved.engine", "reset.before-rename", "reset.after-rename",
		}) {
		t.Run(point, func(t *testing.T) { crashReset(t, c, point, load.Ledger) })
		if t.Failed() {
			return
		}
	}
	for _, n := range c.Nodes {
		n.Kill9()
	}
	old := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(old, os.DirFS(c.Nodes[0].DataDir)); err != nil {
		t.Fatal(err)
	}
	for _, point := range testkit.Size(
		[]string{"recover.kept.snapshots", "recover.after-snapshot"},
		[]string{
			"recover.kept.raft", "recover.kept.snapshots", "recover.before-rename", "recover.after-backup",
			"recover.after-begin", "recover.after-apply",
			"write.data/recovering.json", "recover.after-record", "recover.after-stream", "recover.after-snapshot",
			"recover.after-checkpoint", "recover.before-end",
		}) {
		t.Run(strings.ReplaceAll(point, "/", "_"), func(t *testing.T) { crashRecover(t, c, old, point, load.Ledger) })
	}
}

func crashReset(t *testing.T, c *harness.Cluster, point string, l *harness.Ledger) {
	t.Helper()
	victim := c.Nodes[2]
	victim.Kill9()
	reset := []string{"cluster", "reset", "--data-dir", victim.DataDir, "--http-addr", c.Nodes[0].HTTP, "--yes"}
	killedAt(t, victim, point, reset...)
	if moving, err := filepath.Glob(filepath.Join(victim.DataDir, "damaged-*.moving")); err != nil {
		t.Fatal(err)
	} else if len(moving) > 0 {
		victim.Start()
		stopsWith(t, victim, "konsul cluster reset")
	}
	if out, err := offline(victim, reset...); err != nil {
		t.Fatalf("once more: %v\n%s", err, out)
	}
	aside, err := filepath.Glob(filepath.Join(victim.DataDir, "damaged-*"))
	if err != nil || len(aside) != 1 {
		t.Fatal(aside, err)
	}
	for _, name := range []string{"node-id", "cluster.json", "engine/CURRENT", "raft/state.json"} {
		if _, err := os.Stat(filepath.Join(aside[0], name)); err != nil {
			t.Error(err)
		}
	}
	if err := os.RemoveAll(aside[0]); err != nil {
		t.Fatal(err)
	}
	victim.Start()
	victim.WaitReady(testkit.Timeout)
	nothingLeft(t, victim)
	wantPeers(t, c.Nodes[0], 3)
	c.Verify(t, l)
	c.VerifyPast(t, l)
}

func crashRecover(t *testing.T, c *harness.Cluster, old, point string, l *harness.Ledger) {
	t.Helper()
	n := c.Nodes[0]
	n.Kill9()
	if err := os.RemoveAll(n.DataDir); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(n.DataDir, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	recoverNode := []string{"cluster", "recover", "--data-dir", n.DataDir, "--yes"}
	killedAt(t, n, point, recoverNode...)
	// The recovery is complete when its snapshot exists, whether or not the command is
	// repeated.
	done := false
	if records, err := filepath.Glob(filepath.Join(n.DataDir, "recovering.json")); err != nil {
		t.Fatal(err)
	} else if len(records) > 0 {
		finished, err := filepath.Glob(filepath.Join(n.DataDir, "snapshots", "*[0-9]"))
		if err != nil {
			t.Fatal(err)
		}
		before, err := filepath.Glob(filepath.Join(old, "snapshots", "*[0-9]"))
		if err != nil {
			t.Fatal(err)
		}
		done = len(finished) > len(before)
	}
	if !done {
		if out, err := offline(n, recoverNode...); err != nil {
			t.Fatalf("once more: %v\n%s", err, out)
		}
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	wantPeers(t, n, 1)
	nothingLeft(t, n)
	c.Verify(t, l)
	kept, err := filepath.Glob(filepath.Join(n.DataDir, "before-recovery-*"))
	if err != nil || len(kept) == 0 {
		t.Fatal(kept, err)
	}
	for _, dir := range kept {
		for _, name := range []string{"raft/state.json", "cluster.json", "snapshots"} {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
	}
}
