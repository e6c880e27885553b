package client

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyChangesYieldsWhatMergeNeeds(t *testing.T) {
	m := &mirror{onlyChanges: true, next: &PrefixState{Index: 1, Entries: map[string]Entry{"a": {}, "b": {}, "c": {}}}}
	require.NoError(t, m.replaceState())
	m.apply(Change{Index: 2, Events: []Event{{Type: EventDelete, Key: "c"}}})
	whole := m.copyState()
	require.Equal(t, PrefixState{Index: 2, Entries: map[string]Entry{"a": {}, "b": {}}}, whole)

	m.apply(Change{Index: 3, Events: []Event{{Type: EventPut, Key: "d"}, {Type: EventPut, Key: "e"}}})
	changes := m.copyState()
	m.apply(Change{Index: 4, Events: []Event{{Type: EventDelete, Key: "a"}, {Type: EventDelete, Key: "e"}}})
	changes.Merge(m.copyState())
	changed := map[string]bool{"a": true, "d": true, "e": true}
	require.Equal(t, PrefixState{Index: 4, Entries: map[string]Entry{"d": {}}, Changed: changed}, changes)
	whole.Merge(changes)
	require.Equal(t, PrefixState{Index: 4, Entries: map[string]Entry{"b": {}, "d": {}}}, whole)

	again := PrefixState{Index: 5, Partial: true, Entries: map[string]Entry{"f": {}}}
	m.next = &again
	require.NoError(t, m.replaceState())
	changes.Merge(m.copyState())
	require.Equal(t, again, changes, "a new state replaces all changes")
}

// BenchmarkPrefixState measures one state of WatchPrefix with 100,000 values of 100 bytes.
func BenchmarkPrefixState(b *testing.B) {
	m := &mirror{state: PrefixState{Entries: map[string]Entry{}}}
	for i := range 100_000 {
		key := fmt.Sprint("app/", i)
		m.state.Entries[key] = Entry{Key: key, Value: make([]byte, 100)}
	}
	b.ReportAllocs()
	for b.Loop() {
		m.copyState()
	}
}
