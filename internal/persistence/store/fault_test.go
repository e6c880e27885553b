//go:build failpoints

package store

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

// run runs a command that must succeed.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s\nthis test needs root", name, strings.Join(args, " "), err, out)
	}
}

// TestADiskThatAnotherProgramFills: the budget for writes was given before, and is withdrawn when
// the space is gone. Otherwise the next flush would fault.
func TestADiskThatAnotherProgramFills(t *testing.T) {
	mount := t.TempDir()
	run(t, "mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", mount)
	t.Cleanup(func() { run(t, "umount", mount) })
	s := openTest(t, Options{Dir: mount, Badger: small})
	put(t, s, 1, "kv:a", "1")
	ballast := filepath.Join(mount, "ballast")
	free, err := freeBytes(mount)
	if err != nil {
		t.Fatal(err)
	}
	run(t, "fallocate", "-l", fmt.Sprint(free), ballast)
	testkit.Until(t, "an empty budget", func() bool {
		s.space.mu.Lock()
		defer s.space.mu.Unlock()
		return s.space.budget == 0
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		put(t, s, 2, "kv:a", "2")
	}()
	testkit.Until(t, "a write to wait for space", func() bool { return errors.Is(s.Waits(), ErrNoSpace) })
	run(t, "rm", ballast)
	<-done
}
