//go:build e2e && linux

package cli_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// An interrupt ends a save or a restore, and no incomplete file is left.
func TestAnInterruptLeavesNoUnfinishedBackup(t *testing.T) {
	t.Parallel()
	whole, err := os.ReadFile("../../compat/testdata/v0.1.0/plain/full.snap")
	require.NoError(t, err)
	sending, hang := make(chan struct{}, 1), make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if postmethod.Decode(r).Method == http.MethodPut {
			_, _ = io.Copy(io.Discard, r.Body)
			sending <- struct{}{}
		} else {
			_, _ = w.Write(whole[:len(whole)-1])
			w.(http.Flusher).Flush()
		}
		<-hang
	}))
	defer node.Close()
	defer close(hang)
	konsul := func(dir string, args ...string) (end func(os.Signal) string) {
		var said strings.Builder
		cmd := exec.Command(harness.Binary(t, harness.Plain), append(args, "--http-addr="+node.URL)...)
		cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &said, testkit.Timeout
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return func(s os.Signal) string {
			t.Helper()
			if err := cmd.Process.Signal(s); err != nil {
				t.Fatal(err)
			}
			late := time.AfterFunc(testkit.Timeout, func() { _ = cmd.Process.Kill() })
			defer late.Stop()
			_ = cmd.Wait()
			if code := cmd.ProcessState.ExitCode(); code != 1 {
				t.Errorf("%v: exit %d: %s", args, code, said.String())
			}
			return said.String()
		}
	}
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
		dir := t.TempDir()
		end := konsul(dir, "backup", "save", "a.snap")
		testkit.Eventually(t, "the backup to begin", func() error {
			if left, err := filepath.Glob(filepath.Join(dir, ".konsul-*.tmp")); err != nil || len(left) != 1 {
				return errors.New("not yet")
			}
			return nil
		})
		end(s)
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("after %v: left behind: %v, %v", s, left, err)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.snap"), whole, 0o600); err != nil {
		t.Fatal(err)
	}
	end := konsul(dir, "backup", "restore", "--yes", "a.snap")
	select {
	case <-sending:
	case <-time.After(testkit.Timeout):
		t.Fatalf("the restore sent nothing: %s", end(os.Kill))
	}
	said := end(os.Interrupt)
	if !strings.Contains(said, "interrupt") || !strings.Contains(said, "may still complete the restore") {
		t.Errorf("it says %q", said)
	}
}
