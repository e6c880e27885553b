package badgerfiles

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// In these tests no file is damaged, and yet a deleted key exists again.

func TestPlainBadgerReplaysAFlushedLog(t *testing.T) {
	t.Parallel()
	justifies(t, "Logs.truncateFlushed")
	dir := t.TempDir()
	db := openPlain(t, plainOptions(dir))
	db.write(1, "key", []byte("value"))
	it := db.NewTransactionAt(math.MaxUint64, false).NewIterator(badger.IteratorOptions{})
	defer it.Close() // keeps log 1 after its flush
	db.fill(2, overMemtable)
	db.write(3, "key", nil)
	db.fill(4, overMemtable)
	db.awaitFlush(2)
	db.compact(3)
	require.Equal(t, notFound, db.read("key"))

	restarted := openPlain(t, plainOptions(db.crash()))
	require.Equal(t, "value", restarted.read("key"))
}

func TestPlainBadgerDropsATombstoneOnLevelZero(t *testing.T) {
	t.Parallel()
	justifies(t, "the check for overlaps in MayDropDeletions")
	db := openWithLevelOne(t)
	db.fill(1, 100) // makes this table too large for a merge
	db.writeTable(2, "key", []byte("value"))
	for version := uint64(3); version <= 6; version++ {
		db.writeTable(version, "key", nil)
	}
	require.Equal(t, notFound, db.read("key"))

	db = db.mergeLevelZero(6)
	require.Equal(t, "value", db.read("key"))
}

func TestPlainBadgerMisordersLevelZero(t *testing.T) {
	t.Parallel()
	justifies(t, "Compactions.CheckOrder")
	db := openWithLevelOne(t)
	for version := uint64(1); version <= 4; version++ {
		db.writeTable(version, "key", []byte("value"))
	}
	db.writeTable(5, "key", nil)
	db.writeTable(6, "z", []byte("value")) // a compaction stops at a table without overlap

	// The merged table has the oldest versions, but the highest number.
	merged := db.mergeLevelZero(4)
	db = openPlain(t, plainOptions(merged.crash()).WithMaxLevels(2))
	require.Equal(t, notFound, db.read("key"))
	db.compact(6)
	require.Equal(t, "value", db.read("key"))
}

// openWithLevelOne returns a Badger with two tables on level one, which do not overlap with "key".
func openWithLevelOne(t *testing.T) *plainDB {
	t.Helper()
	db := openPlain(t, plainOptions(t.TempDir()).WithMaxLevels(2))
	db.writeTable(1, "a", []byte("value"))
	db.writeTable(1, "b", []byte("value"))
	db.compact(0)
	require.Equal(t, 2, db.Levels()[1].NumTables)
	return db
}

// mergeLevelZero reopens a Badger from openWithLevelOne, and lets it merge the small tables of
// level zero up to a version, which is also the discard version. Both compactors then stay blocked
// until the test ends.
//
// Badger merges within level zero while the next level is too large. Only compactor 0 does that,
// and it needs four tables that are 10 s old and smaller than two memtables.
func (db *plainDB) mergeLevelZero(version uint64) *plainDB {
	tables := db.Tables()
	levelZero := db.Levels()[0].NumTables
	require.NoError(db.t, db.Close())
	for _, info := range tables {
		created := time.Now().Add(time.Hour)
		if info.MaxVersion <= version {
			created = time.Now().Add(-time.Hour)
		}
		require.NoError(db.t, os.Chtimes(db.tablePath(info.ID), created, created))
	}

	var merged atomic.Bool
	stopCompactors := logHook(func(format string, args []any) {
		switch {
		case format == lineTable && args[0] == 1: // level one stays too large
			<-db.t.Context().Done()
		case format == lineDone && args[0] == 0:
			merged.Store(true)
			<-db.t.Context().Done()
		}
	})
	o := db.Opts().WithMaxLevels(3).WithBaseLevelSize(1).WithMemTableSize(32 << 10).
		WithNumCompactors(2).WithNumLevelZeroTables(levelZero + 1).WithLogger(stopCompactors)
	reopened := openPlain(db.t, o)
	reopened.SetDiscardTs(version)
	reopened.fill(100, 40) // one more table starts the merge, now that the discard version is set
	reopened.awaitFlush(1)
	testkit.Until(db.t, "a merge of level zero", merged.Load)
	return reopened
}

// awaitFlush waits until Badger has flushed a memtable and removed its log.
func (db *plainDB) awaitFlush(id int) {
	testkit.Until(db.t, "the removal of a log", func() bool {
		_, err := os.Stat(logPath(db.Opts().Dir, id))
		return errors.Is(err, fs.ErrNotExist)
	})
}
