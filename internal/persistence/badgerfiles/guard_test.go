package badgerfiles

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/stretchr/testify/require"
)

// layeredKeys is the number of keys in the engine of openLayered.
const layeredKeys = 90

func layeredKey(i int) []byte { return fmt.Appendf(nil, "key%03d", i) }

func layeredValue(i int, version uint64) []byte {
	return fmt.Appendf(nil, "%0150d/%0150d", i, version)
}

// layeredVersion returns the newest version of key i, and whether the key exists.
func layeredVersion(i int) (version uint64, exists bool) {
	if i%2 == 0 {
		return 3, i%10 != 0
	}
	return 2, true
}

// openLayered opens a Badger with all keys in several tables of the lowest level. One table of
// level zero overwrites or deletes every second key. The tables are written with the options o, and
// read with a block cache of cache bytes.
func openLayered(t *testing.T, o badger.Options, cache int64) *badger.DB {
	t.Helper()
	dir := t.TempDir()
	o = o.WithDir(dir).WithValueDir(dir).WithLogger(nil).WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).
		WithValueLogFileSize(1 << 20).WithNumCompactors(0).WithNumLevelZeroTables(1).WithBaseTableSize(20 << 10).
		WithChecksumVerificationMode(options.OnBlockRead)
	o.TableSizeMultiplier = 1
	for version := uint64(1); version <= 3; version++ {
		db, err := badger.OpenManaged(o)
		require.NoError(t, err)
		if version == 3 {
			require.NoError(t, db.Flatten(1))
		}
		txn := db.NewTransactionAt(version, true)
		for i := range layeredKeys {
			switch newest, exists := layeredVersion(i); {
			case version == newest && !exists:
				require.NoError(t, txn.Delete(layeredKey(i)))
			case version <= newest:
				require.NoError(t, txn.Set(layeredKey(i), layeredValue(i, version)))
			}
		}
		require.NoError(t, txn.CommitAt(version, nil))
		require.NoError(t, db.Close()) // writes the memtable to a table
	}
	cache, err := SafeBlockCache(dir, cache)
	require.NoError(t, err)
	db, err := badger.OpenManaged(o.WithBlockCacheSize(cache))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	if o.EncryptionKey == nil { // the size of an encrypted table depends on timing
		require.Greater(t, len(db.Tables()), 2, "the lowest level has only one table")
	}
	return db
}

// getLayered gets every key. It fails the test at a wrong result, and returns the first error.
func getLayered(t *testing.T, gd *Guard, txn *badger.Txn, what string) error {
	t.Helper()
	for i := range layeredKeys {
		item, err := gd.Get(txn, layeredKey(i))
		value := item.Value
		if err != nil && !errors.Is(err, badger.ErrKeyNotFound) {
			return err
		}
		version, exists := layeredVersion(i)
		if exists != (err == nil) || (exists && !bytes.Equal(value, layeredValue(i, version))) {
			t.Fatalf("%s: a get of key %d has a wrong result: %d bytes, error %v", what, i, len(value), err)
		}
	}
	return nil
}

// scanLayered is like getLayered for an iterator. After every seventh key it seeks.
func scanLayered(t *testing.T, gd *Guard, txn *badger.Txn, what string) error {
	t.Helper()
	it := gd.Iterate(txn, badger.IteratorOptions{})
	defer it.Close()
	for i := range layeredKeys {
		version, exists := layeredVersion(i)
		switch {
		case !exists:
			continue
		case i%7 == 1:
			it.Seek(layeredKey(i))
		default:
			it.Next()
		}
		if it.Err() != nil {
			return it.Err()
		}
		if !it.Valid() {
			t.Fatalf("%s: a scan ends before key %d", what, i)
		}
		value, err := it.Item().ValueCopy(nil)
		if err != nil || !bytes.Equal(value, layeredValue(i, version)) {
			t.Fatalf("%s: a scan has a wrong result for key %d: %q at version %d",
				what, i, it.Item().Key(), it.Item().Version())
		}
	}
	return nil
}

// placesToDamage returns offsets in all parts of a table. It includes the lengths at the end of a
// block, which Badger reads before it verifies the checksum.
func placesToDamage(t *testing.T, tbl *table.Table, step int64) (places []int64) {
	t.Helper()
	index, err := readerOf(tbl, tbl.Fd).readIndex()
	require.NoError(t, err)
	for at := int64(0); at < tbl.Size(); at += 97 * step {
		places = append(places, at)
	}
	_, blockEnd := extent(index, 0)
	for at := blockEnd - 16; at < blockEnd; at++ {
		places = append(places, at)
	}
	for at := tbl.Size() - int64(tbl.IndexSize()) - maxFooter; at < tbl.Size(); at += step {
		places = append(places, at)
	}
	return places
}

// A byte of a table changes while Badger is open: each read has the right result or an error, and
// Scrub finds the damage.
func TestDamageInAnOpenEngine(t *testing.T) {
	t.Parallel()
	plain := badger.DefaultOptions("").WithCompression(options.None).WithBlockCacheSize(0)
	encrypted := badger.DefaultOptions("").WithEncryptionKey(bytes.Repeat([]byte{7},
		32)).WithIndexCacheSize(1 << 20).WithBlockCacheSize(1)
	for name, c := range map[string]struct {
		options badger.Options
		cache   int64
		step    int64
	}{
		"plain":                    {plain, 0, 13},
		"a cache is enabled later": {plain, 1 << 20, 101},
		"encrypted":                {encrypted.WithCompression(options.None), 1, 101},
	} {
		t.Run(name, func(t *testing.T) {
			db := openLayered(t, c.options, c.cache)
			var ids []uint64
			for _, info := range db.Tables() {
				ids = append(ids, info.ID)
			}
			tables := newTree(db).acquire(ids...)
			defer release(tables)
			readIntact(t, db)
			failed := 0
			for _, tbl := range tables {
				for _, at := range placesToDamage(t, tbl, c.step) {
					failed += readDamaged(t, db, tbl, at)
				}
			}
			require.NotZero(t, failed, "no read has met the damage")
		})
	}
}

// readIntact reads all keys, which also fills the block cache. No read may fail.
func readIntact(t *testing.T, db *badger.DB) {
	t.Helper()
	gd := NewGuard(db.Opts().Dir, nil, func(error) {})
	require.NoError(t, gd.Opened(db))
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer gd.Discard(txn)
	require.NoError(t, getLayered(t, gd, txn, "no damage"))
	require.NoError(t, scanLayered(t, gd, txn, "no damage"))
}

// readDamaged inverts one byte of a table, reads all keys and repairs the byte. It returns how many
// kinds of reads have failed.
func readDamaged(t *testing.T, db *badger.DB, tbl *table.Table, at int64) (failed int) {
	t.Helper()
	gd := NewGuard(db.Opts().Dir, nil, func(error) {})
	require.NoError(t, gd.Opened(db))
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer gd.Discard(txn)
	invert(t, tbl.Fd, at)
	defer invert(t, tbl.Fd, at)
	what := fmt.Sprintf("byte %d of %d in table %d", at, tbl.Size(), tbl.ID())
	for _, read := range []func(*testing.T, *Guard, *badger.Txn, string) error{getLayered, scanLayered} {
		if err := read(t, gd, txn, what); err != nil {
			require.ErrorIs(t, err, ErrCorrupt, what)
			require.ErrorIs(t, gd.Err(), ErrCorrupt, what)
			gd.damage.Store(nil) // the next read must find it by itself
			failed++
		}
	}
	require.ErrorIs(t, gd.Scrub(tbl.ID(), func(int64) error { return nil }), ErrCorrupt, what)
	return failed
}

func invert(t *testing.T, f *os.File, at int64) {
	t.Helper()
	b := make([]byte, 1)
	_, err := f.ReadAt(b, at)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{^b[0]}, at)
	require.NoError(t, err)
}

// A page that the kernel cannot read is an error too, not a SIGBUS.
func TestAnUnreadablePageIsDamage(t *testing.T) {
	t.Parallel()
	db := openLayered(t, badger.DefaultOptions("").WithCompression(options.None).WithBlockCacheSize(0), 0)
	gd := NewGuard(db.Opts().Dir, nil, func(error) {})
	require.NoError(t, gd.Opened(db))
	require.NoError(t, os.Truncate(table.NewFilename(db.Tables()[0].ID, db.Opts().Dir), 0))
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer gd.Discard(txn)
	require.ErrorIs(t, getLayered(t, gd, txn, "a truncated table"), ErrCorrupt)
}

// Each part of a compaction verifies its tables, also if an earlier part has found them intact. A
// compaction that ends while Badger opens verifies all tables.
func TestEachPartOfACompactionVerifies(t *testing.T) {
	t.Parallel()
	db := openLayered(t, badger.DefaultOptions("").WithCompression(options.None).WithBlockCacheSize(0), 0)
	opening, open := NewGuard(db.Opts().Dir, nil, func(error) {}), NewGuard(db.Opts().Dir, nil, func(error) {})
	require.NoError(t, open.Opened(db))
	tr, id := newTree(db), db.Tables()[0].ID
	tables := tr.acquire(id)
	defer release(tables)
	(*tr.compacting.value)[id] = struct{}{}
	for part := range 2 {
		for _, gd := range []*Guard{opening, open} {
			gd.verifyCompaction()
			require.Equal(t, part == 1, gd.Err() != nil, "part %d: %v", part, gd.Err())
		}
		invert(t, tables[0].Fd, 100)
	}
}
