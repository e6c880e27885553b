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

// log returns all entries that View.Log has at index.
func (m *model) log(index, oldest uint64, o history.LogOptions) (all []history.LogEntry) {
	atOldest := m.at(oldest)
	for _, c := range m.between(keys.KVPrefix+string(o.Prefix), o.Since, index) {
		key, _ := keys.UserKey(c.Key)
		allowed, _ := o.Allowed(key)
		allowed = allowed && (!o.Exact || bytes.Equal(key, o.Prefix))
		if allowed && (c.Index > oldest || atOldest[string(c.Key)].Index == c.Index) {
			all = append(all, history.LogEntry{
				LogPosition:   history.LogPosition{Index: c.Index, Key: key},
				Deleted:       c.Deleted,
				BeforeHistory: c.Index <= oldest,
			})
		}
	}
	slices.SortStableFunc(all, func(a, b history.LogEntry) int { return cmp.Compare(b.Index, a.Index) })
	return all
}

// readLog returns the first entries of a log.
func readLog(tb testing.TB, v *View, o history.LogOptions, limit int) (page []history.LogEntry) {
	tb.Helper()
	_, err := v.Log(tb.Context(), o, func(e history.LogEntry) bool {
		page = append(page, e)
		return len(page) < limit
	})
	require.NoError(tb, err)
	return page
}

// checkLog reads the log at index page by page, with random options.
func (m *machine) checkLog(index uint64) {
	m.t.Helper()
	v, err := m.db.ViewAt(index)
	require.NoError(m.t, err)
	defer v.Close()
	hidden := []byte([]string{"none", "a/1", "a/b/", "b"}[m.r.IntN(4)])
	o := history.LogOptions{
		Prefix:  []byte([]string{"", "", "a/", "a/1"}[m.r.IntN(4)]),
		Since:   m.r.Uint64N(index+1) * m.r.Uint64N(2),
		Exact:   m.r.IntN(5) == 0,
		Allowed: func(key []byte) (bool, []byte) { return !bytes.HasPrefix(key, hidden), keys.PrefixEnd(hidden) },
	}
	if report(m.t, m.db).First < m.oldest { // the model does not know what is left before the gap
		o.Since = max(o.Since, m.oldest)
	}
	rest := m.model.log(index, m.oldest, o)
	limit := 1 + m.r.IntN(30)
	for {
		want := rest[:min(limit, len(rest))]
		rest = rest[len(want):]
		require.Equal(m.t, want, readLog(m.t, v, o, limit), "at %d with a history since %d: %+v", index, m.oldest, o)
		if len(rest) == 0 {
			return
		}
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
	o := history.LogOptions{
		After: history.LogPosition{Index: 2, Key: []byte("500")},
		Allowed: func([]byte) (bool, []byte) {
			examined++
			return true, nil
		},
	}
	page := readLog(t, db.mustView(t), o, 10)
	require.Equal(t, history.LogEntry{LogPosition: history.LogPosition{Index: 2, Key: []byte("501")}, Deleted: true},
		page[0])
	require.Less(t, examined, 30)
	require.Len(t, readLog(t, db.mustView(t), history.LogOptions{}, 3000), 2000)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := db.mustView(t).Log(ctx, history.LogOptions{}, func(history.LogEntry) bool {
		cancel()
		return true
	})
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
			before := cpuTime(b)
			for b.Loop() {
				require.Len(b, readLog(b, v, o, 100), 100)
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
	measure("start of the deletion", history.LogOptions{After: history.LogPosition{Index: deleted + 1}})
	measure("inside the deletion", history.LogOptions{
		After: history.LogPosition{Index: deleted, Key: []byte("large/05")},
	})
}
