package client_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const resetEvent = "id: 0\nevent: reset\ndata: {\"index\":4}\n\n"

// firstPut is an event that is not the last of its state or change.
func firstPut(key string) string { return fmt.Sprintf("event: put\ndata: {\"key\":%q}\n\n", key) }

// wholeState returns the events of a state with one key.
func wholeState(id, key string) string {
	return resetEvent + firstPut(key) + "id: " + id + "\nevent: synced\ndata: {}\n\n"
}

// test/api and the simulation test WatchPrefix with real nodes.
func TestWatchPrefixDropsWhatIsIncomplete(t *testing.T) {
	old := wholeState("4-x", "old")
	for name, tc := range map[string]struct {
		first, second string
		resumed       string // Last-Event-ID of the second stream
		want          string
	}{
		"the first state": {resetEvent + firstPut("half"), wholeState("9-x", "new"), "", "[new]"},
		"a later state":   {old + resetEvent + firstPut("half"), put(9, "new", ""), "4-x", "[old][new old]"},
		"a change":        {old + firstPut("half"), put(9, "new", ""), "4-x", "[old][new old]"},
		"a change, and a state": {
			old + "event: alive\nid: 7-x\n\n", firstPut("half") + wholeState("9-x", "new"), "7-x", "[old][new]",
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			d := newDouble(t, script(stream("4", tc.first), stream("4", tc.second), failure(403, "forbidden")))
			var got string
			var end error
			for state, err := range to(t, d).WatchPrefix(testkit.Context(t), "") {
				if err == nil {
					got += fmt.Sprint(slices.Sorted(maps.Keys(state.Entries)))
				}
				end = err
			}
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.resumed, d.requests()[1].Header.Get("Last-Event-ID"))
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

func TestOnlyTheFirstStateOfWatchPrefixIsStale(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(stream("4", wholeState("4-x", "a")), failure(403, "forbidden")))
		var end error
		for _, err := range to(t, d).WatchPrefix(testkit.Context(t), "", client.Stale()) {
			end = err
		}
		require.ErrorIs(t, end, client.ErrForbidden)
		require.Equal(t, "GET /watch?consistency=stale&prefix=&state=true", d.lines()[0])
		require.Equal(t, "GET /watch?prefix=&state=true", d.lines()[1])
	})
}

// Each attempt makes the node send the state again, so the pauses must grow.
func TestWatchPrefixReportsAndBacksOffIfEveryStateBreaks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, stream("4", resetEvent+firstPut("half")))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		lost := 0
		for _, err := range to(t, d).WatchPrefix(ctx, "", client.OnDisconnect(func(error) { lost++ })) {
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		require.Less(t, len(d.requests()), 30)
		require.InDelta(t, len(d.requests()), lost, 1)
	})
}
