package client_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// service/watches and the simulation test WatchPrefix with real nodes.
func TestWatchPrefixListsAgain(t *testing.T) {
	page := func(index, key, next string) respondFunc {
		return withIndex(index, fmt.Sprintf(`{"entries":[{"key":%q}],"next":%q}`, key, next))
	}
	otherPermissions := func(w http.ResponseWriter, r *http.Request, n int) {
		w.Header().Set("X-Konsul-Permissions", "other")
		page("4", "rest", "")(w, r, n)
	}
	old, partial := page("4", "old", ""), page("4", "old", "old")
	for name, tc := range map[string]struct {
		responses []respondFunc
		want      string
	}{
		"compacted":                 {[]respondFunc{old, failure(410, "compacted")}, "[old][new]"},
		"restored":                  {[]respondFunc{old, stream("4", errorEvent("reset"))}, "[old][new]"},
		"rebuilt":                   {[]respondFunc{old, says(400, `{"error":"x","code":"bad_request","newest_index":2}`)}, "[old][new]"},
		"without a leader":          {[]respondFunc{old, failure(503, "no_leader"), failure(410, "compacted"), failure(503, "no_leader")}, "[old][new]"},
		"compacted between pages":   {[]respondFunc{partial, failure(410, "compacted")}, "[new]"},
		"permissions between pages": {[]respondFunc{partial, otherPermissions}, "[new]"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			d := newDouble(t, script(append(tc.responses, page("9", "new", ""), failure(403, "forbidden"))...))
			c := newClient(t, client.Config{Addresses: []string{d.URL}, RetryTimeout: -1})
			var got string
			var end error
			for state, err := range c.WatchPrefix(testkit.Context(t), "") {
				if err == nil {
					got += fmt.Sprint(slices.Sorted(maps.Keys(state.Entries)))
				}
				end = err
			}
			require.Equal(t, tc.want, got)
			require.ErrorIs(t, end, client.ErrForbidden)
		})
	}
}

func TestWatchPrefixWithoutANodeFails(t *testing.T) {
	c := newClient(t, client.Config{Addresses: []string{testkit.Addr(t)}, FailFast: true})
	var end error
	for _, err := range c.WatchPrefix(testkit.Context(t), "") {
		end = err
	}
	require.True(t, client.IsUnreachable(end), "%v", end)
}

func TestOnlyTheFirstListOfWatchPrefixIsStale(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(withIndex("4", `{"entries":[]}`), failure(410, "compacted"), failure(403, "forbidden")))
		var end error
		for _, err := range to(t, d).WatchPrefix(testkit.Context(t), "", client.Stale()) {
			end = err
		}
		require.ErrorIs(t, end, client.ErrForbidden)
		require.Equal(t, "GET /kv?consistency=stale&values=true", d.lines()[0])
		require.Equal(t, "GET /kv?values=true", d.lines()[2])
	})
}
