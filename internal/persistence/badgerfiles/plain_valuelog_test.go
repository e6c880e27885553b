package badgerfiles

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"
)

// These tests show the faults for which the engine does not use Badger's value log; see "The value
// log" in docs/dependencies.md.

const blobsWorkaround = "package blobs, once all three faults of the value log are fixed"

var largeValue = bytes.Repeat([]byte("secret"), 1000)

// prepareCollection writes "key" at version 1, into a value log file that is then mostly garbage.
// The last version is 2.
func (db *plainDB) prepareCollection() {
	db.write(1, "key", largeValue)
	db.write(1, "garbage", bytes.Repeat(largeValue, 3))
	db.restart()
	db.write(2, "garbage", nil)
	db.restart()
	db.compact(2)
}

func TestPlainBadgerValueLogRevivesADeletedKey(t *testing.T) {
	t.Parallel()
	justifies(t, blobsWorkaround)
	for _, collects := range []bool{false, true} {
		db := openPlain(t, plainOptions(t.TempDir()))
		db.prepareCollection()
		db.write(3, "key", nil)
		db.restart()
		if collects {
			require.NoError(t, db.RunValueLogGC(0.5)) // writes version 1 again, above the deletion
		}
		db.compact(3)
		require.Equal(t, collects, db.read("key") != notFound, "whether the deleted key exists")
	}
}

func TestPlainBadgerValueLogKeepsAReplayedValueForever(t *testing.T) {
	t.Parallel()
	justifies(t, blobsWorkaround)
	for _, writes := range []int{1, 2} {
		dir := t.TempDir()
		db := openPlain(t, plainOptions(dir))
		for range writes {
			db.write(1, "key", largeValue)
			db.restart()
		}
		db.write(2, "key", nil)
		db.restart()
		db.compact(2)
		const anyGarbage = 1e-9
		require.NoError(t, db.RunValueLogGC(anyGarbage))
		require.ErrorIs(t, db.RunValueLogGC(anyGarbage), badger.ErrNoRewrite)

		files, err := filepath.Glob(filepath.Join(dir, "*.vlog"))
		require.NoError(t, err)
		remains := slices.ContainsFunc(files, func(path string) bool {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			return bytes.Contains(content, largeValue)
		})
		require.Equal(t, writes == 2, remains, "whether a file has the deleted value")
	}
}
