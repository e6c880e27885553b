package client

import (
	"fmt"
	"testing"
)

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
