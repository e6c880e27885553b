//go:build e2e

package fault

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A node that cannot open its files reports the file and the reason. It neither panics nor
// discards its data.
func TestAStartThatCannotOpenFiles(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	n := c.Nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	_, err := n.Put(ctx, "kept", []byte("x"), "")
	must(t, err)
	snapshot, err := n.Do(ctx, "POST", "/cluster/snapshot", nil)
	must(t, err)
	if snapshot.Status != 200 {
		t.Fatalf("taking a snapshot: %v", snapshot)
	}
	n.Stop()

	const nobody = "65534"
	dir, err := os.MkdirTemp("/tmp", "konsul-open-") // other users cannot access t.TempDir
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Mkdir(filepath.Join(dir, "raft"), 0o500))
	binary := dir + "-binary"
	t.Cleanup(func() { _ = os.Remove(binary) })
	must(t, sh("cp %s %s && chown -R %s %s %s", n.Binary(), binary, nobody, dir, binary))
	out, serves := tryStart(t, "exec setpriv --reuid "+nobody+" --clear-groups "+binary, dir)
	if serves || !strings.Contains(out, filepath.Join(dir, "raft")) || !strings.Contains(out, "permission denied") {
		t.Errorf("without permissions: %s", out)
	}

	must(t, sh("rm -r %[2]s && cp -a %[1]s %[2]s && chown -R %[3]s %[2]s && chmod 0 %[2]s/snapshots/*/meta.json",
		n.DataDir, dir, nobody))
	out, serves = tryStart(t, "exec setpriv --reuid "+nobody+" --clear-groups "+binary, dir)
	if serves || !strings.Contains(out, "make it the owner") || strings.Contains(out, "corrupt") {
		t.Errorf("without the permission for a snapshot: %s", out)
	}

	// Each limit lets another step of the start fail, until the limit is high enough.
	for files := 10; !serves && !t.Failed(); files++ {
		out, serves = tryStart(t, fmt.Sprintf("ulimit -n %d && exec %s", files, n.Binary()), n.DataDir)
		switch {
		case strings.Contains(out, "corrupt") || strings.Contains(out, "cluster reset"):
			t.Errorf("with %d files, the node takes the limit for damage: %s", files, out)
		case !serves && !strings.Contains(out, "too many open files"):
			t.Errorf("with %d files, the node does not name the cause: %s", files, out)
		// At one step Badger ends the process itself, so the node cannot add the remedy there.
		case strings.Contains(out, "konsul: opening the store") && !strings.Contains(out, "ulimit -n"):
			t.Errorf("with %d files, the node does not name the remedy: %s", files, out)
		}
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	if a, err := n.Get(testkit.Context(t), "/kv/kept"); err != nil || a.Status != 200 {
		t.Errorf("afterwards: %v, %v", a, err)
	}
}

// tryStart starts a node, and returns its output. The node must end by itself with an error, or
// begin to serve. In that case tryStart kills it.
func tryStart(t *testing.T, command, dir string) (output string, serves bool) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	env := []string{
		"PATH=" + os.Getenv("PATH"), "HOME=/", "KONSUL_DATA_DIR=" + dir, "KONSUL_BACKUP_DIR=" + dir + "-backups",
		"KONSUL_HOST=127.0.0.1", "KONSUL_PORT=" + testkit.Port(t), "KONSUL_RAFT_BIND_ADDR=" + testkit.Addr(t),
	}
	node, err := harness.StartProcess([]string{"sh", "-c", command}, env, "/", log)
	must(t, err)
	defer func() { _ = node.Kill() }()
	testkit.Until(t, "the node serves or ends", func() bool {
		ended := !node.Running()
		text, err := os.ReadFile(log)
		must(t, err)
		output = string(text)
		serves = strings.Contains(output, "serving: api=")
		return ended || serves
	})
	if (!serves && node.ExitCode() != 1) || strings.Contains(output, "panic") {
		t.Errorf("%s: the node has not ended with an error and status 1:\n%s", command, output)
	}
	return output, serves
}
