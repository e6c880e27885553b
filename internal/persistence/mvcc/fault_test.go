//go:build failpoints

package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
)

// TestChildReplaces replaces the engine in its directory with snapshot "snap".
func TestChildReplaces(t *testing.T) {
	dir := os.Getenv(childDir)
	if dir == "" {
		return // not a child
	}
	file, err := os.Open(filepath.Join(dir, "snap"))
	if err != nil {
		t.Fatal(err)
	}
	db := openTest(t, Options{Dir: dir, Badger: small})
	if _, err := db.Replace(context.Background(), file); err != nil {
		t.Fatal(err)
	}
}

// TestKilledWhileReplacing kills the process between every two steps: either
// the old engine or the new one exists, complete, and nothing else.
func TestKilledWhileReplacing(t *testing.T) {
	source := newMachine(t, 5, Options{InMemory: true, Badger: small})
	source.grow(200, 2000)
	file := takeSnapshot(t, source.db, 200, testSnapshotHeader)
	newSum := source.model.digest(200)
	source.close()
	for _, c := range []struct {
		point string
		isNew bool
	}{
		{"replace.after-mkdir", false}, {"replace.after-load", false},
		{"replace.after-fill", false}, {"replace.after-sync", false},
		{"replace.before-switch", false}, {"replace.after-switch", true}, {"replace.after-swap", true},
	} {
		dir, oldSum := closedEngine(t, 40)
		if err := os.WriteFile(filepath.Join(dir, "snap"), file, 0o600); err != nil {
			t.Fatal(err)
		}
		err := child(t, "TestChildReplaces", dir, "KONSUL_FAILPOINTS="+c.point+"=kill").Run()
		if err == nil || !strings.Contains(err.Error(), "killed") {
			t.Fatalf("%s: the child was not killed: %v", c.point, err)
		}
		db, err := Open(Options{Dir: dir, Badger: small}, nil)
		if err != nil {
			t.Fatalf("%s: %v", c.point, err)
		}
		want, index := oldSum, uint64(40)
		if c.isNew {
			want, index = newSum, 200
		}
		if db.Published() != index || db.DurableIndex() != index || mustDigest(t, db, index) != want {
			t.Errorf("%s: the engine is at %d, want %d", c.point, db.Published(), index)
		}
		if got := engineFiles(t, dir); len(got) != 4 {
			t.Errorf("%s: left behind: %v", c.point, got)
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestKilledWhileMakingDurable kills the process between every two steps, the sweeper's included:
// the recorded state of the logs is right at each, and the next start finds no damage.
func TestKilledWhileMakingDurable(t *testing.T) {
	for _, point := range append([]string{
		"durable.after-blobs", "durable.after-sync", "durable.after-offsets", "durable.after-state",
		"sweep.after-step", "sweep.after-sync", "sweep.after-state",
		"history.before-write", "history.after-sync", "history.after-rename",
	}, collectionPoints...) {
		dir := t.TempDir()
		for range 2 { // the second run begins with the durable offsets of the first
			applyUntil(t, dir, point)
		}
		judge(t, dir, 0)
	}
}

// applyUntil runs TestChildApplies until a failpoint kills it.
func applyUntil(t *testing.T, dir, point string) {
	t.Helper()
	out, err := child(t, "TestChildApplies", dir, "KONSUL_FAILPOINTS="+point+"=kill").CombinedOutput()
	require.ErrorContains(t, err, "killed", "%s: the child was not killed:\n%s", point, out)
}

// mustRun runs a command that must succeed.
func mustRun(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s\nthis test needs root, mkfs.ext4, mkfs.xfs, xfs_io and loop devices",
			name, strings.Join(args, " "), err, out)
	}
}

var fileSystems = []string{"ext4", "xfs"}

// disk is a file system on a loop device.
type disk struct {
	t            *testing.T
	image, mount string
}

func newDisk(t *testing.T, kind string) disk {
	t.Helper()
	d := disk{t, filepath.Join(t.TempDir(), "disk"), t.TempDir()}
	mustRun(t, "truncate", "-s", "2G", d.image)
	mustRun(t, "mkfs."+kind, "-q", d.image)
	mustRun(t, "mount", "-o", "loop", d.image, d.mount)
	t.Cleanup(func() { mustRun(t, "umount", d.mount) })
	return d
}

// cutPower omits the flag -f, so the journal is not flushed.
func (d disk) cutPower() { mustRun(d.t, "xfs_io", "-x", "-c", "shutdown", d.mount) }

// replug drops the page cache, and replays the journal.
func (d disk) replug() {
	mustRun(d.t, "umount", d.mount)
	mustRun(d.t, "mount", "-o", "loop", d.image, d.mount)
}

// fill takes all free space, and returns the file that has it.
func (d disk) fill() string {
	ballast := filepath.Join(d.mount, "ballast")
	for offset, size := 0, 1<<30; size >= 4096; {
		err := exec.Command("fallocate", "-o", fmt.Sprint(offset), "-l", fmt.Sprint(size), ballast).Run()
		if err == nil {
			offset += size
		} else {
			size /= 2
		}
	}
	return ballast
}

// TestPowerCut: what MakeDurable returned for survives a power cut.
func TestPowerCut(t *testing.T) {
	for round := range 6 {
		d := newDisk(t, fileSystems[round%2])
		cmd, lastDurable := startApplying(t, d.mount, 1+2*round)
		<-time.After(37 * time.Millisecond)
		d.cutPower()
		_ = cmd.Process.Kill()
		durable := lastDurable()
		d.replug()
		judge(t, d.mount, durable)
	}
}

// inTablesAndBlobs runs a test with a size of values for each of the two.
func inTablesAndBlobs(t *testing.T, test func(t *testing.T, valueSize int)) {
	t.Helper()
	t.Run("tables", func(t *testing.T) { test(t, 4000) })
	t.Run("blobs", func(t *testing.T) { test(t, 20_000) })
}

// TestDiskFull fills a small disk: applying waits without a fault, and continues
// by itself when there is space.
func TestDiskFull(t *testing.T) { inTablesAndBlobs(t, applyOnAFullDisk) }

func applyOnAFullDisk(t *testing.T, valueSize int) {
	t.Helper()
	mount := t.TempDir()
	mustRun(t, "mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", mount)
	t.Cleanup(func() { mustRun(t, "umount", mount) })
	db := openTest(t, Options{Dir: mount, Badger: small})
	ballast := filepath.Join(mount, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 180<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	n := uint64(120e6 / valueSize) // more than is left
	done := make(chan error, 1)
	go func() {
		for i := uint64(1); i <= n; i++ {
			u := db.NewUpdate(i)
			u.At(i).Set(fmt.Appendf(nil, "kv:%05d", i), randomBytes(i, valueSize))
			if _, err := u.Commit(i); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	waits := func() bool {
		return db.store.Waits() != nil
	}
	testkit.Until(t, "a write to wait for space", waits)
	at := db.Published()
	if v, err := db.View(); err != nil || v.Index() != at {
		t.Fatal(err)
	} else if _, found, err := v.Get([]byte("kv:00001")); !found || err != nil {
		t.Fatal("a full disk must not stop reading", found, err)
	} else {
		v.Close()
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if at >= n {
		t.Fatal("it never waited")
	}
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= n; i++ {
		value, found, err := v.Get(fmt.Appendf(nil, "kv:%05d", i))
		if !found || err != nil || !bytes.Equal(value, randomBytes(i, valueSize)) {
			t.Fatalf("key %d after the disk was full: %v, %v", i, found, err)
		}
	}
	v.Close()
}

func init() {
	// Badger ends the workers of a table only by writing it, which load cannot do on a full disk.
	knownLeaks = append(knownLeaks,
		goleak.IgnoreTopFunction("github.com/dgraph-io/badger/v4/table.(*Builder).handleBlock"))
}

// TestReplaceOnAFullDisk: it returns an error and keeps the old engine, without a fault.
func TestReplaceOnAFullDisk(t *testing.T) { inTablesAndBlobs(t, replaceOnAFullDisk) }

func replaceOnAFullDisk(t *testing.T, valueSize int) {
	t.Helper()
	n := uint64(60e6 / valueSize)
	source := openTest(t, Options{InMemory: true, Badger: small})
	for i := uint64(1); i <= n; i++ {
		put(t, source, i, fmt.Sprintf("kv:%05d", i), string(randomBytes(i, valueSize)))
	}
	file := takeSnapshot(t, source, n, testSnapshotHeader)
	for _, size := range []string{"50m", "60m", "70m", "80m"} {
		mount := t.TempDir()
		mustRun(t, "mount", "-t", "tmpfs", "-o", "size="+size, "tmpfs", mount)
		t.Cleanup(func() { mustRun(t, "umount", mount) })
		db := filled(t, Options{Dir: mount, Badger: small}, 20)
		before := mustDigest(t, db, 20)
		if _, err := db.Replace(context.Background(), bytes.NewReader(file)); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("%s: %v", size, err)
		}
		if mustDigest(t, db, 20) != before || len(engineFiles(t, mount)) != 4 {
			t.Fatalf("%s: %v", size, engineFiles(t, mount))
		}
	}
}

// The history has a disk of its own here, because the engine stops writing before its disk is full.
func TestAFullDiskLeavesAGapInTheHistory(t *testing.T) {
	dir := t.TempDir()
	mount := filepath.Join(dir, store.EngineDir, history.Dir)
	closeDB(t, openTest(t, Options{Dir: dir, Badger: small}))
	mustRun(t, "mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", mount)
	t.Cleanup(func() { mustRun(t, "umount", mount) })
	m := newMachine(t, 1, Options{Dir: dir, Badger: small, History: noDelay})
	defer m.close()
	for range 5 {
		m.grow(60, 30000)
		m.snapshot()
		m.checkRemainingPast()
	}
	require.NotZero(t, m.oldest, "the disk was never full")
	m.reopen()
	m.checkRemainingPast()
	mustRun(t, "mount", "-o", "remount,size=100m", mount)
	m.checkHistoryResumes()
}
