package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
)

// TestLogsAreAllocatedAhead: the active log and the next one have their blocks
// before Badger uses them.
func TestLogsAreAllocatedAhead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := openTest(t, Options{Dir: dir, Badger: small})
	for i := uint64(1); i <= testkit.Size[uint64](300, 700); i++ {
		put(t, s, i, fmt.Sprintf("kv:%d", i%50), string(make([]byte, 60_000)))
		if i%50 != 0 {
			continue
		}
		engine := filepath.Join(dir, EngineDir, "1")
		logs, err := badgerfiles.LogFiles(engine)
		if err != nil {
			t.Fatal(err)
		}
		newest := uint64(0)
		for id, size := range logs {
			if size > 0 {
				newest = max(newest, id)
			}
		}
		for id := newest; id <= newest+1; id++ {
			info, err := os.Stat(filepath.Join(engine, badgerfiles.LogName(id)))
			if errors.Is(err, os.ErrNotExist) && id == newest {
				continue // flushed meanwhile
			}
			// The janitor may be creating the one after the newest; then the newest
			// was the one allocated ahead.
			if err != nil && s.space.budget > 0 && id == newest {
				t.Fatal(err)
			}
			if err == nil && filesys.FileUsage(info) < logBytes(small.withDefaults()) {
				if id == newest {
					t.Fatalf("log %d has %d bytes on disk", id, filesys.FileUsage(info))
				}
				testkit.Until(t, "the blocks of the next log", func() bool {
					info, err := os.Stat(filepath.Join(engine, badgerfiles.LogName(id)))
					return err == nil && filesys.FileUsage(info) >= logBytes(small.withDefaults())
				})
			}
		}
	}
}

// A wait for disk space releases an engine that was replaced: its files may be what takes the
// space.
func TestWaitingForSpaceEndsWithTheEngine(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	put(t, s, 1, "kv:a", "v")
	d, err := s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		defer d.Release()
		done <- s.space.wait(d, 1<<60)
	}()
	testkit.Until(t, "a write to wait for space", func() bool {
		return s.Waits() != nil
	})
	replaceByItself(t, s)
	testkit.Until(t, "the end of the write", func() bool { return len(done) > 0 })
	if err := <-done; !errors.Is(err, ErrSuperseded) {
		t.Fatal(err)
	}
	if s.Waits() != nil {
		t.Error("the disk counts as full for ever")
	}
	testkit.Until(t, "the removal of the old engine", func() bool {
		_, err := os.Stat(d.path)
		return errors.Is(err, os.ErrNotExist)
	})
}
