package mvcc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// putVersions writes the even keys of a queue below 2*names at each index up to last.
func putVersions(tb testing.TB, db *DB, names int, last uint64) {
	tb.Helper()
	for index := range last {
		var pairs []string
		for i := range names {
			pairs = append(pairs, queueKey(2*i), fmt.Sprintf("%256d", index))
		}
		put(tb, db, index+1, pairs...)
	}
}

func TestAScanOfManyVersionsUsesTheCache(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true})
	putVersions(t, db, 200, 8)
	scanHits := func() bool {
		v := db.mustView(t)
		require.NoError(t, v.ScanKeys([]byte("kv:"), nil, func([]byte) error { return nil }))
		hit := v.txn == nil
		require.NoError(t, compareScan(v, "kv:", "", 1000))
		return hit
	}
	old := db.mustView(t)
	put(t, db, 9, queueKey(1), "unknown to the old view")
	require.NoError(t, compareScan(old, "kv:", "", 1000))
	require.False(t, scanHits())

	put(t, db, 10, queueKey(200), "changed")
	require.True(t, scanHits(), "an overwrite keeps the span")
	put(t, db, 11, queueKey(201), "new", queueKey(300), "")
	require.False(t, scanHits())
	require.True(t, scanHits())
	require.NoError(t, compareScan(old, "kv:", "", 1000))

	put(t, db, 12, queueKey(0), strings.Repeat("x", 2*maxInline))
	require.False(t, scanHits())
}

func TestSpansAreBounded(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{1: maxSpans, maxSpanBytes / 8: 8} {
		var ss spans
		for i := range 2 * maxSpans {
			ss.add(&span{from: []byte(queueKey(i)), to: []byte(queueKey(i + 1)), bytes: size}, new(gaps))
		}
		require.Len(t, ss.list, want)
	}
}

// BenchmarkScanVersions scans 1,000 keys with 41 versions each, and writes one key before each
// scan.
func BenchmarkScanVersions(b *testing.B) {
	for odd, name := range []string{"overwrite", "create-or-delete"} {
		b.Run(name, func(b *testing.B) {
			db := openTest(b, Options{Dir: b.TempDir()})
			putVersions(b, db, 1000, 41)
			for i := 0; b.Loop(); i++ {
				put(b, db, db.Published()+1, queueKey(i/2*74%2000+odd), []string{"value", ""}[i%2*odd])
				v, err := db.View()
				require.NoError(b, err)
				require.NoError(b, v.Scan([]byte("kv:"), nil, func(_, _ []byte) error { return nil }))
				v.Close()
			}
		})
	}
}
