package badgerfiles

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/stretchr/testify/require"
)

// The tests named TestPlainBadger… show how Badger loses data or returns wrong data without our
// workarounds. They use only its public API and its files. Each passes while its fault exists, and
// otherwise names the workaround that can go. See "Workarounds for Badger" in docs/dependencies.md.

// plainDB is a Badger without our workarounds.
type plainDB struct {
	*badger.DB
	t *testing.T
}

// plainOptions describe a small Badger that verifies its checksums, and compacts only when the test
// says so. Values above 1 KiB go to the value log.
func plainOptions(dir string) badger.Options {
	return badger.DefaultOptions(dir).WithLogger(nil).
		WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithValueLogFileSize(1 << 20).
		WithChecksumVerificationMode(options.OnBlockRead).WithVerifyValueChecksum(true).
		WithCompression(options.None).WithBlockCacheSize(0).
		WithNumCompactors(0).WithNumLevelZeroTables(1)
}

// openPlain opens a Badger until the test ends.
func openPlain(t *testing.T, o badger.Options) *plainDB {
	t.Helper()
	bdb, err := badger.OpenManaged(o)
	require.NoError(t, err)
	db := &plainDB{bdb, t}
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// justifies names the workaround if the test fails. A fixed Badger may fail it at any step, for
// example by refusing to open a damaged directory.
func justifies(t *testing.T, workaround string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("If Badger has fixed this fault, this workaround can go: %s.", workaround)
		}
	})
}

// restart makes everything durable. Badger flushes its memtable, and begins a new value log file.
func (db *plainDB) restart() {
	require.NoError(db.t, db.Close())
	bdb, err := badger.OpenManaged(db.Opts())
	require.NoError(db.t, err)
	db.DB = bdb
}

// crash returns a copy of the directory, as a killed process leaves it. Badger must be idle.
func (db *plainDB) crash() string {
	dir := db.t.TempDir()
	require.NoError(db.t, os.CopyFS(dir, os.DirFS(db.Opts().Dir)))
	return dir
}

// write sets a key, or deletes it if value is nil.
func (db *plainDB) write(version uint64, key string, value []byte) {
	txn := db.NewTransactionAt(version, true)
	if value == nil {
		require.NoError(db.t, txn.Delete([]byte(key)))
	} else {
		require.NoError(db.t, txn.Set([]byte(key), value))
	}
	require.NoError(db.t, txn.CommitAt(version, nil))
}

// writeTable is like write, and then flushes the memtable to a new table on level zero.
func (db *plainDB) writeTable(version uint64, key string, value []byte) {
	db.write(version, key, value)
	db.restart()
}

// overMemtable is the number of kilobytes that fill one memtable and a small part of the next.
const overMemtable = 1100

// fill writes other keys than those that the tests read.
func (db *plainDB) fill(version uint64, kilobytes int) {
	batch := db.NewWriteBatchAt(version)
	for i := range kilobytes {
		require.NoError(db.t, batch.Set(fmt.Append(nil, "other", i), make([]byte, 1000)))
	}
	require.NoError(db.t, batch.Flush())
	db.write(version, "other", nil) // Badger replaces a full memtable at the next write
}

// notFound is the result of read for a key that does not exist.
const notFound = "(not found)"

// read returns the newest value of a key. It fails the test if Badger reports an error.
func (db *plainDB) read(key string) string {
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	item, err := txn.Get([]byte(key))
	if err != nil {
		require.ErrorIs(db.t, err, badger.ErrKeyNotFound)
		return notFound
	}
	value, err := item.ValueCopy(nil)
	require.NoError(db.t, err)
	return string(value)
}

// compact merges all tables, and drops the garbage up to a version.
func (db *plainDB) compact(discardVersion uint64) {
	db.SetDiscardTs(discardVersion)
	require.NoError(db.t, db.Flatten(1))
}

// tablePath returns the file of a table. Tables are numbered from 1 in the order of their creation.
func (db *plainDB) tablePath(id uint64) string { return table.NewFilename(id, db.Opts().Dir) }

// logPath returns the log of a memtable. Logs are numbered like tables.
func logPath(dir string, id int) string { return filepath.Join(dir, fmt.Sprintf("%05d.mem", id)) }

// overwrite replaces the only occurrence of old in a file. It writes in place, as a bad disk does.
func overwrite(t *testing.T, path string, old, damaged []byte) {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, 1, bytes.Count(content, old), "occurrences of %q", old)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(damaged, int64(bytes.Index(content, old)))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// logHook is a badger.Logger that gets each line. Badger waits for it, so a test can stop a flush
// or a compaction at a known point.
type logHook func(format string, args []any)

func (h logHook) Errorf(format string, args ...any)   { h(format, args) }
func (h logHook) Warningf(format string, args ...any) { h(format, args) }
func (h logHook) Infof(format string, args ...any)    { h(format, args) }
func (h logHook) Debugf(format string, args ...any)   { h(format, args) }
