//go:build fault

package fault

import (
	"context"
	"os"
	"os/exec"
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
	n.Stop()

	const nobody = "65534"
	dir, err := os.MkdirTemp("/tmp", "konsul-open-") // other users cannot access t.TempDir
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Mkdir(filepath.Join(dir, "raft"), 0o500))
	binary := dir + "-binary"
	t.Cleanup(func() { _ = os.Remove(binary) })
	must(t, sh("cp %s %s && chown -R %s %s %s", n.Binary(), binary, nobody, dir, binary))
	out := refused(t, "setpriv --reuid "+nobody+" --clear-groups "+binary, dir)
	if !strings.Contains(out, filepath.Join(dir, "raft")) || !strings.Contains(out, "permission denied") {
		t.Errorf("without permissions: %s", out)
	}

	for _, files := range []string{"12", "16", "20"} {
		out := refused(t, "ulimit -n "+files+" && exec "+n.Binary(), n.DataDir)
		if !strings.Contains(out, "too many open files") || !strings.Contains(out, "ulimit -n") || strings.Contains(out, "corrupt") || strings.Contains(out, "reset") {
			t.Errorf("with %s files: %s", files, out)
		}
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	if a, err := n.Get(testkit.Context(t), "/kv/kept"); err != nil || a.Status != 200 {
		t.Errorf("afterwards: %v, %v", a, err)
	}
}

// refused starts a node that must end by itself with an error, and returns its output.
func refused(t *testing.T, command, dir string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=/", "KONSUL_DATA_DIR=" + dir, "KONSUL_BACKUP_DIR=" + dir + "-backups",
		"KONSUL_HOST=127.0.0.1", "KONSUL_PORT=" + testkit.Port(t), "KONSUL_RAFT_BIND_ADDR=" + testkit.Addr(t)}
	out, err := cmd.CombinedOutput()
	if err == nil || ctx.Err() != nil || strings.Contains(string(out), "panic") {
		t.Errorf("%s: %v, %v\n%s", command, err, ctx.Err(), out)
	}
	return string(out)
}
