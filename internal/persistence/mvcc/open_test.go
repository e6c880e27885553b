package mvcc

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
)

// closedEngine makes an engine with n entries, durable, and closes it.
func closedEngine(t *testing.T, n uint64) (dir string, sum [32]byte) {
	t.Helper()
	dir = t.TempDir()
	db := filled(t, Options{Dir: dir, Badger: small}, n)
	sum = mustDigest(t, db, n)
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return dir, sum
}

func TestOpenSweepsLeftovers(t *testing.T) {
	t.Parallel()
	dir, sum := closedEngine(t, 20)
	root := filepath.Join(dir, store.EngineDir)
	for _, name := range []string{"2", "17"} {
		if err := os.MkdirAll(filepath.Join(root, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name, "000001.sst"), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "CURRENT.tmp"), []byte("17"), 0o600); err != nil {
		t.Fatal(err)
	}
	db := openTest(t, Options{Dir: dir, Badger: small})
	if got := strings.Join(engineFiles(t, dir), " "); got != "1 CURRENT LOCK history" {
		t.Fatal(got)
	}
	if mustDigest(t, db, 20) != sum {
		t.Fatal("another state")
	}
}

func TestFilesArePrivate(t *testing.T) {
	t.Parallel()
	dir, _ := closedEngine(t, 5)
	for _, name := range []string{"", "1", history.Dir, history.Dir + "/keys"} {
		info, err := os.Stat(filepath.Join(dir, store.EngineDir, name))
		if err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%q: %v, %v", name, info.Mode(), err)
		}
	}
}

// TestCloseLeavesNothing: no goroutine, no open file, no metric.
func TestCloseLeavesNothing(t *testing.T) {
	reg := prometheus.NewRegistry()
	dir := t.TempDir()
	life := func() {
		db, err := Open(Options{Dir: dir, Badger: small, Registerer: reg}, nil)
		if err != nil {
			t.Fatal(err)
		}
		put(t, db, db.MaxVersion()+1, "kv:a", "x")
		file := takeSnapshot(t, db, db.Published(), testSnapshotHeader)
		if _, err := db.Replace(context.Background(), strings.NewReader(string(file))); err != nil {
			t.Fatal(err)
		}
		if n, err := reg.Gather(); err != nil || len(n) == 0 {
			t.Fatal(n, err)
		}
		if err := errors.Join(db.Close(), db.Close()); err != nil {
			t.Fatal(err)
		}
	}
	life() // what is created once and kept
	files, goroutines := openFiles(t), runtime.NumGoroutine()
	for range 5 {
		life()
	}
	testkit.Until(t, "the goroutines to end", func() bool { return runtime.NumGoroutine() <= goroutines })
	if n := openFiles(t); n > files {
		t.Fatalf("%d files open, before %d", n, files)
	}
	if n, err := reg.Gather(); err != nil || len(n) != 0 {
		t.Fatal(n, err)
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

// TestCloseWaitsForViews: a read in progress when the engine closes returns a
// result or ErrClosed, and never faults.
func TestCloseWaitsForViews(t *testing.T) {
	t.Parallel()
	db := filled(t, Options{Dir: t.TempDir(), Badger: small}, 20)
	view, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan error)
	go func() { closed <- db.Close() }()
	testkit.Until(t, "new readers to be refused", func() bool {
		v, err := db.View()
		if err == nil {
			v.Close()
		}
		return errors.Is(err, ErrClosed)
	})
	if v, found, err := view.Get([]byte("kv:k1")); string(v) != "11" || !found || err != nil {
		t.Fatal(string(v), found, err)
	}
	select {
	case err := <-closed:
		t.Fatal("closed under a reader", err)
	default:
	}
	view.Close()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	if err := db.MakeDurable(context.Background(), 20); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	u := db.NewUpdate(21)
	u.At(21).Set([]byte("kv:a"), nil)
	if _, err := u.Commit(21); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}
