package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// readLogEvents returns the events of all pages of a log.
func readLogEvents(
	t *testing.T, c *client.Client, o client.LogOptions, options ...client.ReadOption,
) (all []client.LogEvent) {
	t.Helper()
	for {
		log, err := c.Changes().Log(t.Context(), o, options...)
		require.NoError(t, err)
		all = append(all, log.Events...)
		if log.Next == "" {
			return all
		}
		o.After = log.Next
	}
}

func dropPrefix(s *apitest.Server, prefix string, header ...string) *apitest.Response {
	return s.Post("/admin/compact", fmt.Sprintf(`{"drop_history":true,"prefix":%q}`, prefix), header...)
}

func TestLogEventsFollowPagesAndFilters(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	now := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	l.Wall = func() time.Time { return now }
	s.Put("/kv/a/1", "").Want(200)
	backup := s.Get("/snapshot").Want(200).Body
	cause := func(kind, prefix, name string) client.LogEvent {
		now = now.Add(time.Hour)
		if kind == wire.LogRestore {
			s.Put("/snapshot", string(backup), wire.AuthorHeader, name).Want(200)
		} else {
			dropPrefix(s, prefix, wire.AuthorHeader, name).Want(200)
		}
		index := l.Published()
		_, log := readLog(t, c, client.LogOptions{})
		require.Equal(t, index, log.OldestIndex)
		require.Equal(t, now, log.OldestTime)
		s.Post("/txn", `{"then":[{"op":"set","key":"x","value":"1"},{"op":"set","key":"y","value":"1"}]}`).Want(200)
		s.Delete("/kv/x").Want(200)
		return client.LogEvent{
			Index:  index,
			Time:   now,
			Author: name + wire.UnverifiedSuffix,
			Kind:   kind,
			Prefix: prefix,
		}
	}
	inner := cause(wire.LogHistoryDrop, "a/b/", "ann")
	restore := cause(wire.LogRestore, "", "bob")
	whole := cause(wire.LogHistoryDrop, "", "ann")
	outer := cause(wire.LogHistoryDrop, "a/", "eve")
	want := func(o client.LogOptions, events ...client.LogEvent) {
		t.Helper()
		require.Equal(t, events, readLogEvents(t, c, o))
	}
	for limit := range 4 {
		want(client.LogOptions{Limit: limit}, outer, whole, restore, inner)
		want(client.LogOptions{Limit: limit, Condense: true}, outer, whole, restore, inner)
	}
	want(client.LogOptions{Prefix: "x"}, whole, restore)
	want(client.LogOptions{Prefix: "a/c"}, outer, whole, restore)
	want(client.LogOptions{Key: "a/b"}, outer, whole, restore)
	want(client.LogOptions{Author: "ann"}, whole, inner)
	want(client.LogOptions{Since: client.Point{Index: restore.Index}}, outer, whole)
	want(client.LogOptions{Since: client.Point{Time: inner.Time}}, outer, whole, restore)
	want(client.LogOptions{After: fmt.Sprint(whole.Index)}, restore, inner)
	past := readLogEvents(t, c, client.LogOptions{}, client.At(outer.Index-1))
	require.Equal(t, []client.LogEvent{whole, restore, inner}, past)

	for range record.MaxLogEvents {
		l.DropHistory()
	}
	events := readLogEvents(t, c, client.LogOptions{})
	require.Equal(t, []client.LogEvent{restore}, events[record.MaxLogEvents:], "drops displace only drops")
}

func TestADropNeedsWriteAndItsEventNeedsRead(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	operator, name := l.Token(t, `{"cluster":"write","data":"write","keys":{"":"write","c/kept":"read"}}`, 0)
	reader, _ := l.Token(t, `{"keys":{"":"list","a/1":"read"}}`, 0)
	header := []string{"X-Konsul-Token", operator, wire.AuthorHeader, "someone else"}
	s.Put("/snapshot", string(s.Get("/snapshot", header...).Want(200).Body), header...).Want(200)
	for prefix, status := range map[string]int{"": 403, "c/": 403, "c/kept": 403, "a/": 200, "a/2": 200, "b/": 200} {
		dropPrefix(s, prefix, header...).Want(status)
	}
	require.Len(t, readLogEvents(t, clientOf(t, s, operator, nil), client.LogOptions{}), 4)
	var prefixes []string
	for _, e := range readLogEvents(t, clientOf(t, s, reader, nil), client.LogOptions{Author: name}) {
		prefixes = append(prefixes, e.Prefix)
	}
	require.Equal(t, []string{"a/", ""}, prefixes)
}

func TestADropSaysWhatItHasRemoved(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for i, key := range []string{"db/a", "db/a", "db/b", "certs/*.example", "other"} {
		s.Put("/kv/"+key, fmt.Sprint(i)).Want(200)
	}
	s.Delete("/kv/db/b").Want(200)
	s.Delete("/kv/certs/*.example").Want(200)
	want := func(prefix string, status int, text string) {
		t.Helper()
		require.Contains(t, string(dropPrefix(s, prefix).Want(status).Body), text)
	}
	want("db/*", 400, "* is not a wildcard")
	want("/db/", 200, `"changes":0,"message":"nothing matched`)
	want("db/", 200, `"changes":4,"message":"removed 4 changes`)
	want("db/", 200, `"changes":0`)
	want("certs/*", 200, `"changes":2`)
	want("certs/*", 200, `"changes":0`)
	want("", 200, "removed 1 change from")
}
