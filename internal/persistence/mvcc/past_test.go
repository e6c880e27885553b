package mvcc

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// checkPast compares a few indexes on both sides of the GC watermark, and the changes after them.
func (m *machine) checkPast() {
	m.t.Helper()
	m.db.watermark.mu.Lock() // the janitor raises the watermark when a sweep has ended
	defer m.db.watermark.mu.Unlock()
	watermark := m.db.Watermark()
	for range 2 {
		recent := m.indexFrom(watermark)
		m.check(recent)
		m.checkHistory(recent)
		m.checkHistory(m.oldest + m.r.Uint64N(watermark-m.oldest+1))
	}
	require.Equal(m.t, m.oldest, m.db.history.Oldest(allKeys))
	if m.oldest > 0 {
		_, err := listAt(m.db, "", m.oldest-1)
		require.Equal(m.t, &CompactedError{Oldest: m.oldest}, err)
		_, _, err = changesPage(m.t.Context(), m.db, allKeys, m.oldest-1, m.applied, 10)
		require.Equal(m.t, &CompactedError{Oldest: m.oldest}, err)
	}
	_, err := m.db.ViewAt(m.applied + 1)
	require.ErrorIs(m.t, err, ErrFutureIndex)
}

func (m *machine) checkHistory(index uint64) {
	m.t.Helper()
	m.checkReads(index)
	m.checkPages(index)
	m.checkChangedSince(index)
	m.checkLog(index)
	m.checkIncrements(index)
}

var modelPrefixes = []string{"kv:", "kv:a/", "kv:a/1", "kv:nobody", "svc:", keys.HeldPrefix}

// someKeys returns a few of the keys with a history that have ever existed.
func (m *machine) someKeys() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.model.versions)), func(key string) bool {
		return strings.HasPrefix(key, noHistoryPrefix) || m.r.IntN(4) > 0
	})
}

// checkReads compares the reads of a view at index.
func (m *machine) checkReads(index uint64) {
	m.t.Helper()
	v, err := m.db.ViewAt(index)
	require.NoError(m.t, err)
	defer v.Close()
	state := m.model.at(index)
	for _, key := range m.someKeys() {
		value, found, err := v.Get([]byte(key))
		require.NoError(m.t, err)
		want, exists := state[key]
		require.True(m.t, found == exists && bytes.Equal(value, want.Value), "%q at %d", key, index)
		m.checkDeletedAt(v, key)
	}
	for _, prefix := range modelPrefixes {
		require.NoError(m.t, m.checkScan(v, prefix, []string{"", "", "kv:a/3", "svc:5"}[m.r.IntN(4)]))
	}
}

func (m *machine) checkDeletedAt(v *View, stored string) {
	m.t.Helper()
	key, isKey := keys.UserKey([]byte(stored))
	if !isKey {
		return
	}
	var last history.Change
	for _, c := range m.model.versions[stored] {
		if m.oldest < c.Index && c.Index <= v.Index() {
			last = c
		}
	}
	if !last.Deleted {
		last.Index = 0
	}
	got, err := v.DeletedAt(m.t.Context(), key)
	require.NoError(m.t, err)
	require.Equal(m.t, last.Index, got, "the deletion of %q at %d", key, v.Index())
}

// checkScan compares Scan and ScanVersions, unless they return an error.
func (m *machine) checkScan(v *View, prefix, start string) error {
	m.t.Helper()
	state := m.model.at(v.Index())
	var want, scanned, listed []string
	for key := range state {
		if strings.HasPrefix(key, prefix) && key >= start {
			want = append(want, key)
		}
	}
	slices.Sort(want)
	scanErr := v.Scan([]byte(prefix), []byte(start), func(key, value []byte) error {
		scanned = append(scanned, string(key))
		require.True(m.t, bytes.Equal(state[string(key)].Value, value), "%q at %d", key, v.Index())
		return nil
	})
	listErr := v.ScanVersions([]byte(prefix), []byte(start), func(key []byte, version uint64) error {
		listed = append(listed, string(key))
		if version != 0 || bytes.HasPrefix(key, allKeys) {
			require.Equal(m.t, state[string(key)].Index, version, "%q at %d", key, v.Index())
		}
		return nil
	})
	if err := errors.Join(scanErr, listErr); err != nil {
		return err
	}
	require.Equal(m.t, want, scanned, "at %d", v.Index())
	require.Equal(m.t, want, listed, "at %d", v.Index())
	return nil
}

// checkPages reads the changes after index page by page.
func (m *machine) checkPages(index uint64) {
	m.t.Helper()
	prefix := modelPrefixes[m.r.IntN(len(modelPrefixes))]
	exact := prefix == "kv:a/1" && m.r.IntN(2) == 0
	limit := 1 + m.r.IntN(30)
	b := m.db.history.Backlog([]byte(prefix), exact)
	var got []history.Change
	for after := index; after < m.applied; {
		upTo := m.applied
		if m.r.IntN(3) == 0 {
			upTo -= m.r.Uint64N(upTo - after)
		}
		page, complete, err := b.Next(m.t.Context(), after, upTo, limit)
		require.NoError(m.t, err)
		if complete <= after || complete > upTo || (len(page) > 0 && page[len(page)-1].Index > complete) {
			m.t.Fatalf("%d changes after %d, complete up to %d of %d", len(page), after, complete, upTo)
		}
		if len(page) > limit && page[limit-1].Index != page[len(page)-1].Index {
			m.t.Fatalf("%d changes go beyond the index that reaches the limit %d", len(page), limit)
		}
		got, after = append(got, page...), complete
	}
	want := slices.DeleteFunc(m.model.between(prefix, index, m.applied), func(c history.Change) bool {
		return exact && string(c.Key) != prefix
	})
	checkChanges(m.t, "Backlog", got, want)
}

func (m *machine) checkChangedSince(index uint64) {
	m.t.Helper()
	for _, prefix := range modelPrefixes {
		got, err := m.db.ChangedSince(m.t.Context(), []byte(prefix), false, index)
		require.NoError(m.t, err)
		require.Equal(m.t, len(m.model.between(prefix, index, m.applied)) > 0, got, "%q since %d", prefix, index)
	}
	for _, key := range m.someKeys() {
		got, err := m.db.ChangedSince(m.t.Context(), []byte(key), true, index)
		require.NoError(m.t, err)
		want := slices.ContainsFunc(m.model.versions[key], func(c history.Change) bool {
			return index < c.Index && c.Index <= m.applied
		})
		require.Equal(m.t, want, got, "exactly %q since %d", key, index)
	}
}

// fullBackup returns the model's state at index as a file.
func (m *machine) fullBackup(index uint64) []byte {
	m.t.Helper()
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{Index: index})
	require.NoError(m.t, err)
	state := m.model.at(index)
	for _, key := range slices.Sorted(maps.Keys(state)) {
		c := state[key]
		require.NoError(m.t, w.Write(snapshot.Record{Key: c.Key, Value: c.Value, Version: c.Index}))
	}
	_, err = w.Close()
	require.NoError(m.t, err)
	return file.Bytes()
}

// checkIncrements checks that the state at since and two increments give the newest state. The
// watermark must not move.
func (m *machine) checkIncrements(since uint64) {
	m.t.Helper()
	if since == 0 {
		return
	}
	open := func(file []byte) snapshot.Source {
		r, err := snapshot.NewReader(bytes.NewReader(file))
		require.NoError(m.t, err)
		return r
	}
	middle := m.indexFrom(max(since, m.db.Watermark()))
	increments := snapshot.NewMerge([]snapshot.Source{
		open(takeSnapshot(m.t, m.db, middle, snapshot.Header{Since: since})),
		open(takeSnapshot(m.t, m.db, m.applied, snapshot.Header{Since: middle})),
	})
	merged := snapshot.NewMerge([]snapshot.Source{open(m.fullBackup(since)), increments})
	state := m.model.at(m.applied)
	for _, key := range slices.Sorted(maps.Keys(state)) {
		r, err := merged.Next()
		require.NoError(m.t, err)
		if want := state[key]; string(r.Key) != key || r.Version != want.Index || !bytes.Equal(r.Value, want.Value) {
			m.t.Fatalf("the increments since %d and %d give %q of %d, want %q of %d",
				since, middle, r.Key, r.Version, key, want.Index)
		}
	}
	_, err := merged.Next()
	require.ErrorIs(m.t, err, io.EOF)
}
