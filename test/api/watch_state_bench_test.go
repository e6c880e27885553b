package api_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
)

// BenchmarkFirstState compares the first state of WatchPrefix with a list of the same 100,000 keys
// of 100 bytes. The time includes that of the client.
func BenchmarkFirstState(b *testing.B) {
	const count = 100_000
	s, _ := apitest.StartLocal(b)
	c, err := client.New(client.Config{Addresses: []string{s.HTTP.URL}, HTTPClient: s.HTTP.Client()})
	require.NoError(b, err)
	for keys := range slices.Chunk(manyKeys("a/", count), 1000) {
		items := map[string][]byte{}
		for _, key := range keys {
			items[key] = slices.Repeat([]byte("v"), 100)
		}
		_, err := c.BatchSet(b.Context(), items)
		require.NoError(b, err)
	}
	b.Run("watch", func(b *testing.B) {
		for b.Loop() {
			for state, err := range c.WatchPrefix(b.Context(), "a/") {
				require.NoError(b, err)
				require.Len(b, state.Entries, count)
				break
			}
		}
	})
	b.Run("list", func(b *testing.B) {
		for b.Loop() {
			entries := map[string]client.Entry{}
			for entry, err := range c.List(b.Context(), client.ListOptions{Prefix: "a/"}) {
				require.NoError(b, err)
				entries[entry.Key] = entry
			}
			require.Len(b, entries, count)
		}
	})
}
