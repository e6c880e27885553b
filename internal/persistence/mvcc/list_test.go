package mvcc

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// listOf returns up to limit keys with their versions and records; all of them if limit is 0.
func listOf(v *View, prefix, start string, values bool, limit int) (list []string, err error) {
	err = v.scan([]byte(prefix), []byte(start), values, func(key, value []byte, version uint64) error {
		if limit > 0 && len(list) == limit {
			return ErrStop
		}
		list = append(list, fmt.Sprintf("%s %d %s", key, version, value))
		return nil
	})
	return list, err
}

// compareList lists a view with and without the cache, as a new list.
func compareList(t *testing.T, v *View, prefix, start string, values bool, limit int) (list []string, scans int) {
	t.Helper()
	v.list, v.diskScans = 0, 0
	want, err := listOf(v, prefix, start, values, limit)
	require.NoError(t, err)
	v.UseListCache()
	list, err = listOf(v, prefix, start, values, limit)
	require.NoError(t, err)
	require.True(t, slices.Equal(want, list), "%q from %q at %d: %.30q, want %.30q", prefix, start, v.index, list, want)
	return list, v.diskScans
}

// scansOf lists a prefix in a new view, and returns the number of scans of Badger.
func scansOf(t *testing.T, db *DB, prefix string, values bool) int {
	t.Helper()
	v := db.mustView(t)
	defer v.Close()
	_, scans := compareList(t, v, prefix, "", values, 0)
	return scans
}

// checkRuns checks the order, the sums and the bound of the cache of lists.
func checkRuns(t *testing.T, c *runCache) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	var end []byte
	total := 0
	for _, r := range c.runs {
		require.True(t, bytes.Compare(end, r.from) <= 0 && bytes.Compare(r.from, r.to) < 0)
		end = r.to
		total += runOverhead
		spare := 0
		for _, e := range r.entries {
			total += e.memory()
			if r.isSpare(e) {
				spare++
			}
		}
		require.Equal(t, spare, r.spare)
	}
	require.Equal(t, total, c.bytes)
	require.LessOrEqual(t, total, c.maxBytes)
}

// putKeys writes n keys with a prefix in one entry.
func putKeys(t *testing.T, db *DB, prefix string, n int) {
	t.Helper()
	var pairs []string
	for i := range n {
		pairs = append(pairs, fmt.Sprintf("%s%05d", prefix, i), strings.Repeat("v", 200))
	}
	put(t, db, db.Published()+1, pairs...)
}

func TestCachedListsEqualPlainScans(t *testing.T) {
	t.Parallel()
	for seed, bounds := range []struct{ bytes, keys int }{{maxRunsBytes, runKeys}, {maxRunsBytes, 2}, {40 << 10, 1}} {
		t.Run(fmt.Sprint(bounds), func(t *testing.T) {
			t.Parallel()
			m := newMachine(t, uint64(seed), Options{Dir: t.TempDir(), Badger: small, RangeAfter: 12})
			defer m.close()
			hits := 0
			for range 3 {
				c := &m.db.engine.Load().cache.runs
				c.maxBytes, c.keys = bounds.bytes, bounds.keys
				if seed == 1 {
					m.whileReading(func() { hits += m.growAndList() })
				} else {
					hits += m.growAndList()
				}
				snapshot := takeSnapshot(t, m.db, m.applied, testSnapshotHeader)
				_, err := m.db.Replace(t.Context(), bytes.NewReader(snapshot))
				require.NoError(t, err)
				m.db.store.SetCounts(m.applied, m.model.counts(m.applied))
				m.grow(30, 50) // compareReads looks back so far
			}
			require.Greater(t, hits, 100)
		})
	}
}

// growAndList applies random entries, and compares random lists of new and old views between them.
// It returns how many of them have not scanned Badger.
func (m *machine) growAndList() (hits int) {
	var views []*View
	for i := range 150 {
		m.grow(1+m.r.IntN(3), []int{50, 50, 50, 20_000}[i%4])
		views = append(views, m.db.mustView(m.t))
		if i%70 == 69 {
			m.replay(views[len(views)-10].index)
		}
		for range 8 {
			v := views[len(views)-1-m.r.IntN(2)*m.r.IntN(min(len(views), 12))]
			prefix := []string{"kv:", "kv:a/", "kv:a/b/", "kv:b/", "kv:a/1"}[m.r.IntN(5)]
			if _, scans := compareList(m.t, v, prefix, randomStart(m.r), m.r.IntN(2) == 0, m.r.IntN(12)); scans == 0 {
				hits++
			}
			checkRuns(m.t, &v.engine.cache.runs)
		}
	}
	for _, v := range views {
		v.Close()
	}
	return hits
}

func randomStart(r *rand.Rand) string {
	key := []string{"kv:a/", "kv:a/b/", "kv:b/"}[r.IntN(3)] + fmt.Sprint(r.IntN(12))
	return key[:r.IntN(len(key)+1)]
}

func TestListsOfAQueueStopScanningAlthoughEachIsBehindACommit(t *testing.T) {
	t.Parallel()
	for _, values := range []bool{false, true} {
		db := openTest(t, Options{InMemory: true})
		c := &db.engine.Load().cache.runs
		c.keys = 8
		const length = 50
		key := func(i int) string { return fmt.Sprintf("kv:q/%05d", i) }
		putKeys(t, db, "kv:q/", length)
		for i := range 400 {
			v := db.mustView(t)
			put(t, db, db.Published()+1, key(i), "", key(i+length/2), "changed", key(i+length), "new")
			list, scans := compareList(t, v, "kv:q/", "", values, 0)
			v.Close()
			require.Len(t, list, length)
			require.Equal(t, i < 2, scans > 0, "list %d", i)
		}
		require.Less(t, len(c.runs), 10, "deleted keys leave no runs behind")
	}
}

func TestAListWithValuesCompletesARunOfNames(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	putKeys(t, db, "kv:a/", 10)
	var scans []int
	for _, values := range []bool{false, false, false, true, true, false} {
		scans = append(scans, scansOf(t, db, "kv:a/", values))
	}
	require.Equal(t, []int{1, 1, 0, 1, 0, 0}, scans)
}

func TestAListStepsOverADeletedRangeOnce(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	putKeys(t, db, "kv:a/", 10*runKeys)
	for range 2 {
		scansOf(t, db, "kv:a/", false)
	}
	u := db.NewUpdate(db.Published() + 1)
	tx := u.At(db.Published() + 1)
	for i := range 10 * runKeys {
		tx.Delete(fmt.Appendf(nil, "kv:a/%05d", i))
	}
	_, err := u.Commit(tx.Index())
	require.NoError(t, err)
	require.Equal(t, 1, scansOf(t, db, "kv:a/", true))
}

func TestWalksDoNotDisplaceABusyList(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	c := &db.engine.Load().cache.runs
	c.maxBytes = 256 << 10
	putKeys(t, db, "kv:busy/", 100)
	putKeys(t, db, "kv:walk/", 2000)
	scansOf(t, db, "kv:busy/", true)
	scansOf(t, db, "kv:busy/", true)
	for walk := range 3 {
		for page := range 20 {
			v := db.mustView(t)
			_, scans := compareList(t, v, "kv:walk/", fmt.Sprintf("kv:walk/%05d\x00", page*100-1), true, 100)
			v.Close()
			if walk == 0 {
				require.Equal(t, 1, scans, "the first walk fills nothing")
			}
		}
		require.Zero(t, scansOf(t, db, "kv:busy/", true), "after walk %d", walk)
		checkRuns(t, c)
	}

	putKeys(t, db, "kv:later/", 100)
	scansOf(t, db, "kv:later/", true)
	scansOf(t, db, "kv:later/", true)
	require.Zero(t, scansOf(t, db, "kv:later/", true), "a new list displaces idle runs")
}

func TestALargeListDoesNotDisplaceAMoreFrequentOne(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	db.engine.Load().cache.runs.maxBytes = 256 << 10
	putKeys(t, db, "kv:busy/", 100)
	putKeys(t, db, "kv:large/", 2000)
	scansOf(t, db, "kv:busy/", true)
	scansOf(t, db, "kv:busy/", true)
	for range 3 {
		scansOf(t, db, "kv:large/", true)
		require.Zero(t, scansOf(t, db, "kv:busy/", true))
	}
}

func TestAFillIsRefusedIfTheRunHasBegunAgainDuringItsScan(t *testing.T) {
	t.Parallel()
	c := runCache{maxBytes: maxRunsBytes, keys: runKeys}
	all := span{[]byte("kv:"), []byte("kv;")}
	c.reset(6) // a range tombstone follows the reader
	c.register(listing{number: 1}, all)
	scanned := newCacheEntry([]byte("kv:deleted"), cached{found: true, since: 1})
	c.fill(listing{number: 2, index: 5, needs: records}, all, []cacheEntry{scanned})
	source, _, _ := c.read(listing{number: 3, index: 6, needs: records}, all, nil)
	require.Equal(t, fillFirst, source)
}

func TestAnExtendedRunDoesNotMissAWriteBetweenTwoScans(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	put(t, db, 1, "kv:a", "old", "kv:b", "old")
	v := db.mustView(t)
	compareList(t, v, "kv:", "", true, 1)
	put(t, db, 2, "kv:b", "new")
	_, err := listOf(v, "kv:", "kv:b", true, 0)
	require.NoError(t, err)
	compareList(t, v, "kv:", "", true, 0)
	compareList(t, db.mustView(t), "kv:", "", true, 0)
}

func TestARunThatNoListReadsIsDropped(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	c := &db.engine.Load().cache.runs
	scansOf(t, db, "kv:a/", true)
	c.runs[0].unread = maxUnread
	put(t, db, 1, "kv:a/1", "value")
	require.Empty(t, c.runs)
}

func TestOnlyListsReadTheCacheOfLists(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	put(t, db, 1, "kv:a", "stored")
	digest, snapshot := mustDigest(t, db, 1), takeSnapshot(t, db, 1, testSnapshotHeader)
	scansOf(t, db, "kv:", true)
	scansOf(t, db, "kv:", true)
	forged := cached{content: content{value: []byte("forged")}, found: true, since: 1}
	db.engine.Load().cache.runs.runs[0].entries[0] = newCacheEntry([]byte("kv:a"), forged)

	require.Equal(t, digest, mustDigest(t, db, 1))
	require.Equal(t, snapshot, takeSnapshot(t, db, 1, testSnapshotHeader))
	v := db.mustView(t)
	for _, want := range []string{"kv:a 1 stored", "kv:a 1 forged"} {
		list, err := listOf(v, "kv:", "", true, 0)
		require.NoError(t, err)
		require.Equal(t, []string{want}, list)
		v.UseListCache()
	}
}

func TestACachedListFailsAfterDamageAndAfterClose(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openTest(t, Options{Dir: dir, Badger: small})
	put(t, db, 1, "kv:a/1", "value", "kv:large", string(randomBytes(1, 20_000)))
	require.NoError(t, db.MakeDurable(t.Context(), 1))
	scansOf(t, db, "kv:a/", true)
	scansOf(t, db, "kv:a/", true)
	v := db.mustView(t)
	_, scans := compareList(t, v, "kv:a/", "", true, 0)
	require.Zero(t, scans)

	db.closed.Store(true) // Close would wait for the view
	_, err := listOf(v, "kv:a/", "", true, 0)
	db.closed.Store(false)
	require.ErrorIs(t, err, ErrClosed)

	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.Contains(path[len(dir):], "blob") {
			return err
		}
		return os.WriteFile(path, make([]byte, 30_000), 0o600)
	}))
	_, _, err = v.Get([]byte("kv:large"))
	require.ErrorIs(t, err, ErrCorrupt)
	_, err = listOf(v, "kv:a/", "", true, 0)
	require.ErrorIs(t, err, ErrCorrupt)
}
