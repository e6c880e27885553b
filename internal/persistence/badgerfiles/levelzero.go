package badgerfiles

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// A compaction drops deletions that no reader needs if no lower level has tables in the range of
// its keys (checkOverlap in Badger's levels.go). A compaction of some tables of level zero leaves
// out others, which are old and large or are being compacted, and may have the deleted key: the key
// would exist again. So deletions may be dropped only while each table of level zero overlaps with
// one of a lower level. Also, at a start Badger orders the tables of level zero by number, which is
// not always the order of their age: a merged table gets its number late. Badger may then compact a
// deletion before the version that it deletes.

// MayDropDeletions reports whether compactions may drop deletions without making deleted keys exist
// again. c is nil for an engine in memory, which is never restarted.
func (c *Compactions) MayDropDeletions(tables []badger.TableInfo) bool {
	for _, t := range tables {
		isBelow := func(low badger.TableInfo) bool { return low.Level > 0 && Overlap(t, low) }
		if t.Level == 0 && !slices.ContainsFunc(tables, isBelow) {
			return false
		}
	}
	return c == nil || !c.disorder()
}

// CheckOrder checks the order of level zero. It is called at the start, with all tables.
func (c *Compactions) CheckOrder(tables []badger.TableInfo) {
	if c == nil || !disordered(tables) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.assumeDisorder()
}

// disordered reports whether a table of level zero may be older than one with a lower number, or
// than one of a lower level that was compacted before it.
func disordered(tables []badger.TableInfo) bool {
	zero := slices.DeleteFunc(slices.Clone(tables), func(t badger.TableInfo) bool { return t.Level > 0 })
	slices.SortFunc(zero, func(a, b badger.TableInfo) int { return cmp.Compare(a.ID, b.ID) })
	if !slices.IsSortedFunc(zero, func(a, b badger.TableInfo) int { return cmp.Compare(a.MaxVersion, b.MaxVersion) }) {
		return true
	}
	return slices.ContainsFunc(zero, func(t badger.TableInfo) bool {
		return slices.ContainsFunc(tables, func(low badger.TableInfo) bool {
			return low.Level > 0 && low.MaxVersion > t.MaxVersion && Overlap(t, low)
		})
	})
}

// PreventMerges keeps Badger from merging the tables of level zero into one table of level zero.
// Badger does that when the next level is busy, and builds the result in memory. That table has no
// size limit, and the builder can need several times its size. Without the merge, writes wait once
// level zero is full.
//
// Badger has no option for this, but it merges only tables whose exported field CreatedAt is 10 s
// old. So the tables get a time in the future, and the caller must repeat the call within 10 s.
// Badger uses that time only to choose compactions, and reads it under the lock of the level.
func (gd *Guard) PreventMerges() {
	zero := gd.tree.Load().levels[0]
	zero.mu.Lock()
	defer zero.mu.Unlock()
	for _, t := range *zero.value {
		t.CreatedAt = time.Now().Add(time.Hour)
	}
}

// Overlap reports whether the key ranges of two tables overlap.
func Overlap(a, b badger.TableInfo) bool {
	return bytes.Compare(TableKey(a.Left), TableKey(b.Right)) <= 0 &&
		bytes.Compare(TableKey(b.Left), TableKey(a.Right)) <= 0
}

// TableKey returns a bound of a table without the version at its end.
func TableKey(bound []byte) []byte { return bound[:max(len(bound)-8, 0)] }
