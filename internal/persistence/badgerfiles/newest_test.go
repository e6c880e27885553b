package badgerfiles

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/stretchr/testify/require"
)

const (
	overwrittenKeys = 40
	// versionsPerRound is large enough that a source seeks.
	versionsPerRound = 4 * ManyVersions
	rounds           = 4
)

// overwrittenKey returns keys in pairs, of which the second is the next possible key.
func overwrittenKey(i int) []byte { return append(layeredKey(i/2), make([]byte, i%2)...) }

// openOverwritten opens a Badger whose keys have from few to many versions and deletions, in
// several tables of the lowest level, on level zero and in the memtable. Like a replay, each round
// writes the last version of the previous one again. Other values show which copy is read.
func openOverwritten(t *testing.T) (db *badger.DB, gd *Guard) {
	t.Helper()
	o := badger.DefaultOptions(t.TempDir()).WithLogger(nil).WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).
		WithValueLogFileSize(1 << 20).WithNumCompactors(0).WithNumLevelZeroTables(1).WithBaseTableSize(20 << 10).
		WithCompression(options.None).WithBlockCacheSize(0).WithBlockSize(256).WithChecksumVerificationMode(
		options.OnBlockRead)
	o.TableSizeMultiplier = 1
	random := rand.New(rand.NewPCG(1, 2))
	for round := range rounds {
		if db != nil {
			require.NoError(t, db.Close()) // writes the memtable to a table
		}
		var err error
		db, err = badger.OpenManaged(o)
		require.NoError(t, err)
		if round == 2 {
			require.NoError(t, db.Flatten(1))
		}
		for n := range versionsPerRound + 1 {
			version := uint64(1 + round*versionsPerRound + n)
			txn := db.NewTransactionAt(version, true)
			for i := range overwrittenKeys {
				rarity := []int{1, 100, 5}[i%3]
				switch draw := random.IntN(5 * rarity); {
				case draw == 0:
					require.NoError(t, txn.Delete(overwrittenKey(i)))
				case draw < 5:
					require.NoError(t, txn.Set(overwrittenKey(i), fmt.Append(nil, random.Uint64())))
				}
			}
			require.NoError(t, txn.CommitAt(version, nil))
		}
	}
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.Greater(t, len(db.Tables()), 2, "the lowest level has only one table")
	gd = NewGuard(o.Dir, nil, func(error) {})
	require.NoError(t, gd.Opened(db))
	return db, gd
}

func describeItem(t *testing.T, item *badger.Item) string {
	t.Helper()
	value, err := item.ValueCopy(nil)
	require.NoError(t, err)
	return fmt.Sprintf("%q at %d: %q, deleted: %v", item.Key(), item.Version(), value, item.IsDeletedOrExpired())
}

// plainNewest returns the first version of each key that Badger's own iterator finds.
func plainNewest(t *testing.T, txn *badger.Txn, prefix, from []byte) []string {
	t.Helper()
	it := txn.NewIterator(badger.IteratorOptions{Prefix: prefix, AllVersions: true})
	defer it.Close()
	items := []string{}
	var last []byte
	for it.Seek(from); it.Valid(); it.Next() {
		if !bytes.Equal(it.Item().Key(), last) {
			items = append(items, describeItem(t, it.Item()))
		}
		last = it.Item().KeyCopy(last)
	}
	return items
}

func itemsFrom(t *testing.T, it *Iterator, from []byte) []string {
	t.Helper()
	items := []string{}
	for it.Seek(from); it.Valid(); it.Next() {
		items = append(items, describeItem(t, it.Item()))
	}
	return items
}

func TestTheNewestVersionsAreThoseThatBadgerFinds(t *testing.T) {
	t.Parallel()
	db, gd := openOverwritten(t)
	for at := uint64(1); at <= 1+rounds*versionsPerRound; at += versionsPerRound / 8 {
		txn := db.NewTransactionAt(at, false)
		for _, o := range []badger.IteratorOptions{
			{},
			{Prefix: []byte("key00")},
			{PrefetchValues: true, PrefetchSize: 10},
		} {
			it := gd.IterateNewest(txn, o)
			for _, from := range [][]byte{overwrittenKey(7), nil, []byte("z")} {
				require.Equal(t, plainNewest(t, txn, o.Prefix, from), itemsFrom(t, it, from), "at %d from %q", at, from)
			}
			require.NoError(t, it.Err())
			it.Close()
		}
		gd.Discard(txn)
	}
}

// A scan that steps and seeks past old versions has the right result, or ends with an error.
func TestDamageAmongOldVersionsCausesNoWrongResult(t *testing.T) {
	t.Parallel()
	db, gd := openOverwritten(t)
	failed := 0
	for _, info := range db.Tables() {
		tables := newTree(db).acquire(info.ID)
		defer release(tables)
		txn := db.NewTransactionAt(info.MaxVersion, false)
		defer gd.Discard(txn)
		want := plainNewest(t, txn, nil, nil)
		for at := int64(0); at < tables[0].Size(); at += 200 { // in each block
			invert(t, tables[0].Fd, at)
			it := gd.IterateNewest(txn, badger.IteratorOptions{})
			got := itemsFrom(t, it, nil)
			it.Close()
			invert(t, tables[0].Fd, at)
			require.Equal(t, want[:len(got)], got, "byte %d of table %d", at, info.ID)
			if len(got) < len(want) {
				require.ErrorIs(t, it.Err(), ErrCorrupt, "byte %d of table %d", at, info.ID)
				failed++
			}
			gd.damage.Store(nil) // the next scan must find the damage by itself
		}
	}
	require.NotZero(t, failed, "no scan has met the damage")
}

// counted counts the moves of an iterator.
type counted struct {
	y.Iterator
	steps, seeks int
}

func (c *counted) Next() {
	c.steps++
	c.Iterator.Next()
}

func (c *counted) Seek(key []byte) {
	c.seeks++
	c.Iterator.Seek(key)
}

func TestOnlyTheSourceWithManyVersionsSeeks(t *testing.T) {
	t.Parallel()
	db := openLayered(t, badger.DefaultOptions("").WithCompression(options.None).WithBlockCacheSize(0), 0)
	for version := uint64(4); version < versionsPerRound; version++ {
		txn := db.NewTransactionAt(version, true)
		for i := range layeredKeys {
			require.NoError(t, txn.Set(layeredKey(i), nil))
		}
		require.NoError(t, txn.CommitAt(version, nil))
	}
	gd := NewGuard(db.Opts().Dir, nil, func(error) {})
	require.NoError(t, gd.Opened(db))
	txn := db.NewTransactionAt(math.MaxUint64, false)
	defer gd.Discard(txn)
	it := gd.IterateNewest(txn, badger.IteratorOptions{})
	defer it.Close()
	sources := (*iteratorSource.of(it.it)).(*newestMerge).sources
	moves := make([]counted, len(sources))
	for i, s := range sources {
		moves[i].Iterator = s.Iterator
		s.Iterator = &moves[i]
	}
	require.Len(t, itemsFrom(t, it, nil), layeredKeys)
	memtable := moves[0]
	require.Equal(t, layeredKeys, memtable.seeks)
	require.Less(t, memtable.steps, 2*layeredKeys)
	for _, tables := range moves[1:] {
		require.Zero(t, tables.seeks)
	}
}
