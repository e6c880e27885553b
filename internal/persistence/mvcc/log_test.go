package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// log returns all entries that View.Log has at index, without PerIndex.
func (m *model) log(index, oldest uint64, o history.LogOptions) (all []history.LogEntry) {
	atOldest := m.at(oldest)
	for _, c := range m.between(keys.KVPrefix+string(o.Prefix), o.Since, index) {
		key, _ := keys.UserKey(c.Key)
		allowed, _ := o.Allowed(key)
		if allowed && (c.Index > oldest || atOldest[string(c.Key)].Index == c.Index) {
			all = append(all, history.LogEntry{LogPosition: history.LogPosition{Index: c.Index, Key: key}, Deleted: c.Deleted, BeforeHistory: c.Index <= oldest})
		}
	}
	slices.SortStableFunc(all, func(a, b history.LogEntry) int { return cmp.Compare(b.Index, a.Index) })
	return all
}

// logPageOf returns the first page of entries, and the entries after it.
func logPageOf(entries []history.LogEntry, o history.LogOptions) (page, rest []history.LogEntry) {
	counts := map[uint64]int{}
	for i, e := range entries {
		counts[e.Index]++
		switch {
		case o.PerIndex > 0 && counts[e.Index] > o.PerIndex:
			page[len(page)-1].Omitted++
			page[len(page)-1].LastOmitted = e.Key
		case len(page) == o.Limit:
			return page, entries[i:]
		default:
			page = append(page, e)
		}
	}
	return page, nil
}

// checkLog reads the log at index page by page, with random options.
func (m *machine) checkLog(index uint64) {
	m.t.Helper()
	v, err := m.db.ViewAt(index)
	require.NoError(m.t, err)
	defer v.Close()
	hidden := []byte([]string{"none", "a/1", "a/b/", "b"}[m.r.IntN(4)])
	o := history.LogOptions{
		Prefix:   []byte([]string{"", "", "a/", "a/1"}[m.r.IntN(4)]),
		Since:    m.r.Uint64N(index+1) * m.r.Uint64N(2),
		Limit:    1 + m.r.IntN(30),
		PerIndex: m.r.IntN(4),
		Allowed:  func(key []byte) (bool, []byte) { return !bytes.HasPrefix(key, hidden), keys.PrefixEnd(hidden) },
	}
	if report(m.t, m.db).First < m.oldest { // the model does not know what is left before the gap
		o.Since = max(o.Since, m.oldest)
	}
	rest := m.model.log(index, m.oldest, o)
	for {
		var want []history.LogEntry
		want, rest = logPageOf(rest, o)
		got, err := v.Log(m.t.Context(), o)
		require.NoError(m.t, err)
		require.Equal(m.t, want, got.Entries, "at %d with a history since %d: %+v", index, got.Oldest, o)
		if rest == nil {
			require.Nil(m.t, got.Following)
			return
		}
		require.Equal(m.t, &rest[0], got.Following)
		o.After = want[len(want)-1].LogPosition
		if rest[0].Index != o.After.Index {
			o.After.Key = nil
		}
	}
}

func TestLogExaminesFewKeysOfALargeIndex(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true, Badger: small, withoutSweeper: true})
	var pairs []string
	for i := range 1000 {
		pairs = append(pairs, fmt.Sprintf("kv:%03d", i), string(asKV([]byte("v"))))
	}
	put(t, db, 1, pairs...)
	commitRangeDeletion(t, db, 2, "")
	examined := 0
	o := history.LogOptions{Limit: 10, After: history.LogPosition{Index: 2, Key: []byte("500")}, Allowed: func([]byte) (bool, []byte) {
		examined++
		return true, nil
	}}
	page, err := db.mustView(t).Log(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, history.LogEntry{LogPosition: history.LogPosition{Index: 2, Key: []byte("501")}, Deleted: true}, page.Entries[0])
	require.Less(t, examined, 30)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = db.mustView(t).Log(ctx, history.LogOptions{Limit: 1000, Allowed: func([]byte) (bool, []byte) {
		cancel()
		return true, nil
	}})
	require.ErrorIs(t, err, context.Canceled)
}

func commitRangeDeletion(tb testing.TB, db *DB, index uint64, prefix string) {
	tb.Helper()
	u := db.NewUpdate(index)
	require.NoError(tb, u.At(index).DeleteRange([]byte(prefix)))
	_, err := u.Commit(index)
	require.NoError(tb, err)
}

// BenchmarkLog measures a page of 100 changes among a million keys, each written by its own entry.
func BenchmarkLog(b *testing.B) {
	const count = 1_000_000
	db := openTest(b, Options{Dir: b.TempDir(), withoutSweeper: true})
	value := asKV([]byte(strings.Repeat("v", 100)))
	index := uint64(0)
	write := func(prefix string, n int) {
		for range n / 500 {
			u := db.NewUpdate(index + 1)
			for range 500 {
				index++
				// The prime scatters the keys, so that compactions mix old and new versions.
				u.At(index).Set(fmt.Appendf(nil, "kv:%s%07d", prefix, index*7919%count), value)
			}
			_, err := u.Commit(index)
			require.NoError(b, err)
		}
	}
	measure := func(name string, o history.LogOptions) {
		b.Run(name, func(b *testing.B) {
			v, err := db.View()
			require.NoError(b, err)
			defer v.Close()
			o.Limit = 100
			before := cpuTime(b)
			for b.Loop() {
				page, err := v.Log(b.Context(), o)
				require.NoError(b, err)
				require.Len(b, page.Entries, o.Limit)
			}
			b.ReportMetric((cpuTime(b)-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
	write("small/", 1000)
	write("large/", count)
	measure("busy", history.LogOptions{})
	write("other/", 100_000)
	measure("quiet small prefix", history.LogOptions{Prefix: []byte("small/")})
	measure("quiet large prefix", history.LogOptions{Prefix: []byte("large/")})
	deleted := index + 1
	commitRangeDeletion(b, db, deleted, "large/")
	index++
	write("other/", 500)
	measure("deletion is older than the page", history.LogOptions{})
	measure("deletion is counted", history.LogOptions{After: history.LogPosition{Index: deleted + 1}, PerIndex: 10})
	measure("inside the deletion", history.LogOptions{After: history.LogPosition{Index: deleted, Key: []byte("large/05")}})
}
