//go:build e2e

package fault

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// limitMemory returns a command that runs the command after it in a control group with a memory
// limit in bytes, page cache included, as a container has. Above it the kernel kills a process of
// the group.
func limitMemory(t testing.TB, name string, limit int) []string {
	t.Helper()
	dir, file := filepath.Join("/sys/fs/cgroup/memory", name), "memory.limit_in_bytes"
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil { // version 2
		_ = os.WriteFile("/sys/fs/cgroup/cgroup.subtree_control", []byte("+memory"), 0) // maybe it is on already
		dir, file = filepath.Join("/sys/fs/cgroup", name), "memory.max"
	}
	remove := func() {
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("removing a control group: %v", err)
		}
	}
	remove() // left by an earlier test
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		t.Cleanup(remove)
		err = os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(limit)), 0)
	}
	if err != nil {
		t.Logf("NOT TESTED: the nodes have no memory limit, because this machine allows no control group: %v", err)
		return nil
	}
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}
