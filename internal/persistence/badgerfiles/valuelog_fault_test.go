//go:build failpoints

package badgerfiles

import (
	"fmt"
	"os/exec"
	"path/filepath"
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

// A copy of a mounted image has what a power cut leaves: only what has reached the device.
func TestValueLogCollectionLosesADurableValueInAPowerCut(t *testing.T) {
	for _, collects := range []bool{false, true} {
		image := filepath.Join(t.TempDir(), "disk")
		run(t, "truncate", "-s", "320M", image)
		run(t, "mkfs.xfs", "-q", image)
		db := openValueLog(t, mountImage(t, image))
		db.prepareCollection()

		// An open iterator keeps the old file, so a caller could sync before Badger removes it.
		it := db.NewTransactionAt(2, false).NewIterator(badger.IteratorOptions{})
		if collects {
			require.NoError(t, db.RunValueLogGC(0.5))
		}
		// Other writes cause a flush, which syncs the new pointer but not the value.
		for i := range 1500 {
			db.write(3, fmt.Sprint("other", i), make([]byte, 1000))
		}
		testkit.Until(t, "a flush", func() bool { return db.Levels()[0].NumTables > 0 })
		run(t, "cp", "--sparse=always", image, image+".cut")
		it.Close()

		dir := mountImage(t, image+".cut")
		require.NoError(t, removeEmptyLogs(dir))
		value, err := openValueLog(t, dir).read("key")
		require.NoError(t, err)
		require.Equal(t, collects, len(value) == 0, "whether the value is lost")
	}
}
