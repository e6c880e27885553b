package badgerfiles

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"
)

// These tests show the faults for which the engine does not use Badger's value log; see "The value
// log" in DESIGN.md. They use only Badger's public API. If one fails with a new version of Badger,
// that fault may be gone.

// valueLogDB is a Badger with a value log. It flushes and compacts only when the test says so.
type valueLogDB struct {
	*badger.DB
	t *testing.T
}

func openValueLog(t *testing.T, dir string) *valueLogDB {
	t.Helper()
	db := &valueLogDB{t: t}
	db.open(badger.DefaultOptions(dir).WithValueThreshold(1 << 10).WithValueLogFileSize(1 << 20).
		WithVerifyValueChecksum(true).WithMemTableSize(1 << 20).WithBlockCacheSize(1 << 20).
		WithNumCompactors(0).WithNumLevelZeroTables(1).WithLogger(nil))
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func (db *valueLogDB) open(o badger.Options) {
	var err error
	db.DB, err = badger.OpenManaged(o)
	require.NoError(db.t, err)
}

// restart makes everything durable. Badger flushes its memtable, and begins a new value log file.
func (db *valueLogDB) restart() {
	require.NoError(db.t, db.Close())
	db.open(db.Opts())
}

// write sets a key, or deletes it if value is nil.
func (db *valueLogDB) write(version uint64, key string, value []byte) {
	txn := db.NewTransactionAt(version, true)
	if value == nil {
		require.NoError(db.t, txn.Delete([]byte(key)))
	} else {
		require.NoError(db.t, txn.Set([]byte(key), value))
	}
	require.NoError(db.t, txn.CommitAt(version, nil))
}

func (db *valueLogDB) read(key string) ([]byte, error) {
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	item, err := txn.Get([]byte(key))
	if err != nil {
		return nil, err
	}
	return item.ValueCopy(nil)
}

// compact merges all tables, and drops the garbage up to a version.
func (db *valueLogDB) compact(watermark uint64) {
	db.SetDiscardTs(watermark)
	require.NoError(db.t, db.Flatten(1))
}

var largeValue = bytes.Repeat([]byte("secret"), 1000)

// prepareCollection writes "key" at version 1, into a value log file that is then mostly garbage.
// The last version is 2.
func (db *valueLogDB) prepareCollection() {
	db.write(1, "key", largeValue)
	db.write(1, "garbage", bytes.Repeat(largeValue, 3))
	db.restart()
	db.write(2, "garbage", nil)
	db.restart()
	db.compact(2)
}

func TestValueLogCollectionRevivesADeletedKey(t *testing.T) {
	t.Parallel()
	for _, collects := range []bool{false, true} {
		db := openValueLog(t, t.TempDir())
		db.prepareCollection()
		db.write(3, "key", nil)
		db.restart()
		if collects {
			require.NoError(t, db.RunValueLogGC(0.5)) // writes version 1 again, above the deletion
		}
		db.compact(3)
		_, err := db.read("key")
		require.Equal(t, collects, err == nil, "whether the deleted key exists")
	}
}

func TestValueLogKeepsAReplayedValueForever(t *testing.T) {
	t.Parallel()
	for _, writes := range []int{1, 2} {
		dir := t.TempDir()
		db := openValueLog(t, dir)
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
