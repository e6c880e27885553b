package api_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// states reads the results of WatchPrefix for "a/".
type states struct {
	t    *testing.T
	pull func() (client.PrefixState, error, bool)
}

func watchStates(ctx context.Context, t *testing.T, c *client.Client) states {
	t.Helper()
	pull, stop := iter.Pull2(c.WatchPrefix(ctx, "a/"))
	t.Cleanup(stop)
	return states{t, pull}
}

func (s states) next() client.PrefixState {
	s.t.Helper()
	state, err, _ := s.pull()
	require.NoError(s.t, err)
	require.NotNil(s.t, state.Entries)
	return state
}

func (s states) wantEnd(want error) {
	s.t.Helper()
	_, err, _ := s.pull()
	require.ErrorIs(s.t, err, want)
	_, _, more := s.pull()
	require.False(s.t, more)
}

func stateText(state client.PrefixState) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(state.Entries)) {
		pairs = append(pairs, key+"="+string(state.Entries[key].Value))
	}
	return strings.Join(pairs, " ")
}

func TestWatchPrefixYieldsStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, _, c := startWithoutKeepalives(t)
		ctx, cancel := context.WithCancel(testkit.Context(t))
		defer cancel()
		w := watchStates(ctx, t, c)
		empty := w.next()
		index := setKeys(t, c, "1", "a/password", "a/user", "b")
		first := w.next()
		require.Equal(t, "a/password=1 a/user=1", stateText(first))
		require.Equal(t, index, first.Index)
		require.Equal(t, "test", first.Cluster)
		require.False(t, first.Partial)

		clear(first.Entries["a/password"].Value)
		clear(first.Entries)
		for i := range 10 {
			setKeys(t, c, fmt.Sprint(i), "a/user")
		}
		synctest.Wait()
		newest := w.next()
		_, err := c.DeletePrefix(ctx, "a/")
		require.NoError(t, err)
		require.Empty(t, w.next().Entries)
		require.Equal(t, "a/password=1 a/user=9", stateText(newest),
			"a slow consumer gets the newest state, and keeps it")
		require.Empty(t, empty.Entries)
		cancel()
		w.wantEnd(context.Canceled)
	})
}

// afterFirstResponse returns a hook for clientOf.
func afterFirstResponse(do func()) func(*http.Response) {
	var done atomic.Bool
	return func(*http.Response) {
		if !done.Swap(true) {
			do()
		}
	}
}

func TestListsReadAllPagesAtOneIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := apitest.StartLocal(t)
		writer := clientOf(t, s, "", nil)
		setKeys(t, writer, "old", "a/1", "a/2")
		c := clientOf(t, s, "", afterFirstResponse(func() { setKeys(t, writer, "new", "a/1", "a/2") }))
		list := c.List(t.Context(), client.ListOptions{PageSize: 1})
		for _, want := range []string{"old", "new"} {
			var values []string
			for entry, err := range list {
				require.NoError(t, err)
				values = append(values, string(entry.Value))
			}
			require.Equal(t, []string{want, want}, values, "the pages are from different states")
		}
	})
}

func TestWatchPrefixFollowsPermissions(t *testing.T) {
	const first, second = `{"keys":{"a/":"read","a/2":"list"}}`, `{"keys":{"a/":"read","a/1":"deny"}}`
	bubble.Test(t, func(t *testing.T) {
		_, l, writer := startWithoutKeepalives(t)
		withKeepalive := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
		setKeys(t, writer, "x", "a/1", "a/2")
		secret, id := l.Token(t, first, 0)
		w := watchStates(testkit.Context(t), t, clientOf(t, withKeepalive, secret, nil))
		require.Equal(t, "a/1=x", stateText(w.next()))
		synctest.Wait()
		begin := time.Now()
		l.SetPolicy(t, id, second)
		narrowed := w.next()
		require.Equal(t, "a/2=x", stateText(narrowed))
		require.True(t, narrowed.Partial)
		require.Less(t, time.Since(begin), 3*time.Second)

		synctest.Wait()
		l.SetPolicy(t, id, first)
		setKeys(t, writer, "y", "a/1", "a/2")
		require.Equal(t, "a/1=y", stateText(w.next()), "the old a/2 beside it would be half a transaction")
		l.SetPolicy(t, id, `{"keys":{"b":"read"}}`)
		w.wantEnd(client.ErrForbidden)
	})
}

func TestWatchPrefixEnds(t *testing.T) {
	t.Parallel()
	bubble.Run(t, "with its context, although a state is pending", func(t *testing.T) {
		_, _, c := startWithoutKeepalives(t)
		ctx, cancel := context.WithCancel(testkit.Context(t))
		w := watchStates(ctx, t, c)
		w.next()
		setKeys(t, c, "x", "a/1")
		synctest.Wait()
		cancel()
		w.wantEnd(context.Canceled)
	})
	bubble.Run(t, "with its token", func(t *testing.T) {
		s, l, _ := startWithoutKeepalives(t)
		secret, _ := l.Token(t, `{"keys":{"":"read"}}`, time.Hour)
		w := watchStates(testkit.Context(t), t, clientOf(t, s, secret, nil))
		w.next()
		synctest.Wait()
		l.Advance(2 * time.Hour)
		w.wantEnd(client.ErrUnauthenticated)
	})
}
