//go:build failpoints

package badgerfiles

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// mountImage mounts the file system in a file until the test ends, and returns its directory.
func mountImage(t *testing.T, image string) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "mount", "-o", "loop,nouuid", image, dir)
	t.Cleanup(func() { run(t, "umount", dir) })
	return dir
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(t, err, "%s: %s\nthis test needs root, mkfs.xfs and loop devices", name, out)
}

// newImage returns a file with an empty file system.
func newImage(t *testing.T) string {
	t.Helper()
	image := filepath.Join(t.TempDir(), "disk")
	run(t, "truncate", "-s", "320M", image)
	run(t, "mkfs.xfs", "-q", image)
	return image
}

// cutPower opens the Badger in a copy of a mounted image. The copy has what a power cut leaves:
// only what has reached the device.
func cutPower(t *testing.T, image string) *plainDB {
	t.Helper()
	run(t, "cp", "--sparse=always", image, image+".cut")
	dir := mountImage(t, image+".cut")
	run(t, "find", dir, "-mindepth", "1", "-empty", "-delete") // Badger refuses an empty log
	return openPlain(t, plainOptions(dir))
}

// requireLoss fails the test unless one of a few power cuts loses data. The kernel may write
// unsynced pages at any time, so a single power cut without a loss proves nothing.
func requireLoss(t *testing.T, loses func() bool) {
	t.Helper()
	for range 5 {
		if loses() {
			return
		}
	}
	t.Fatal("no power cut has lost the value")
}

func TestPlainBadgerLosesASyncedWriteInAPowerCut(t *testing.T) {
	justifies(t, "Logs.Sync")
	stopFlush := logHook(func(format string, _ []any) {
		if strings.HasPrefix(format, "error flushing memtable") {
			<-t.Context().Done()
		}
	})
	requireLoss(t, func() bool {
		image := newImage(t)
		db := openPlain(t, plainOptions(mountImage(t, image)).WithLogger(stopFlush))
		require.NoError(t, os.Mkdir(db.tablePath(1), 0o700)) // the first flush fails, and logs that
		db.write(1, "first", []byte("value"))
		db.fill(2, overMemtable)
		db.write(3, "last", []byte("value"))
		require.NoError(t, db.Sync())

		restarted := cutPower(t, image)
		require.Equal(t, "value", restarted.read("last"))
		return restarted.read("first") == notFound
	})
}

func TestPlainBadgerValueLogLosesAValueInAPowerCut(t *testing.T) {
	justifies(t, blobsWorkaround)
	loses := func(collects bool) bool {
		image := newImage(t)
		db := openPlain(t, plainOptions(mountImage(t, image)))
		db.prepareCollection()

		// An open iterator keeps the old file, so a caller could sync before Badger removes it.
		it := db.NewTransactionAt(2, false).NewIterator(badger.IteratorOptions{})
		defer it.Close()
		if collects {
			require.NoError(t, db.RunValueLogGC(0.5))
		}
		// Other writes cause a flush, which syncs the new pointer but not the value.
		db.fill(3, overMemtable)
		testkit.Until(t, "a flush", func() bool { return db.Levels()[0].NumTables > 0 })
		return cutPower(t, image).read("key") != string(largeValue)
	}
	require.False(t, loses(false), "the value is lost without a collection")
	requireLoss(t, func() bool { return loses(true) })
}
