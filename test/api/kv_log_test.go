package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/service"
)

// readLog returns the kind and the key of the changes on all pages, and the last page.
func readLog(t *testing.T, c *client.Client, o client.LogOptions, options ...client.ReadOption) (string, client.Log) {
	t.Helper()
	var all []string
	for {
		log, err := c.Changes().Log(t.Context(), o, options...)
		require.NoError(t, err)
		require.True(t, len(all) == 0 || len(log.Changes) > 0, "a cursor has led to an empty page")
		for _, e := range log.Changes {
			all = append(all, e.Kind+" "+e.Key)
		}
		if log.Next == "" {
			return strings.Join(all, ", "), log
		}
		o.After = log.Next
	}
}

func TestLogInAndBeforeTheHistory(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	c := clientOf(t, s, "", nil)
	day := func(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }
	on := func(n int, method, target string) uint64 {
		l.Wall = func() time.Time { return day(n) }
		return s.Do(method, target, "").Want(200).Index()
	}
	since := func(n int) client.LogOptions { return client.LogOptions{Since: client.Point{Time: day(n)}, Limit: 1} }
	want := func(changes string, incomplete bool, o client.LogOptions, options ...client.ReadOption) {
		t.Helper()
		got, last := readLog(t, c, o, options...)
		require.Equal(t, changes, got)
		require.Equal(t, incomplete, last.Incomplete)
	}
	want("", false, client.LogOptions{})
	on(1, "PUT", "/kv/a")
	on(2, "PUT", "/kv/b")
	on(3, "PUT", "/kv/a")
	on(4, "PUT", "/kv/x%fe")
	on(5, "PUT", "/kv/x%ff")
	deleted := on(6, "DELETE", "/kv?prefix=x")
	for limit := range 4 {
		want("deleted x\xfe, deleted x\xff, created x\xff, created x\xfe, updated a, created b, created a", false,
			client.LogOptions{Limit: limit})
	}
	want("created x\xff, created x\xfe", false, client.LogOptions{Prefix: "x", After: fmt.Sprint(deleted)})
	want("updated a, created b", false, since(1), client.AsOf(client.Point{Time: day(3)}))
	want("", false, client.LogOptions{Since: client.Point{Ago: time.Hour}})

	dropped := l.DropHistory()
	on(7, "DELETE", "/kv/b")
	want("deleted b, updated a, created b", true, client.LogOptions{Limit: 1})
	want("deleted b, updated a", true, since(2))
	want("deleted b", false, since(6))
	_, log := readLog(t, c, client.LogOptions{})
	require.Equal(t, dropped, log.OldestIndex)
	require.Equal(t, []time.Time{day(7), day(6), day(3)}, []time.Time{
		log.Changes[0].Time, log.OldestTime, log.Changes[1].Time,
	})

	backup := s.Get("/snapshot").Want(200).Body
	on(8, "PUT", "/kv/lost")
	s.Put("/snapshot", string(backup)).Want(200)
	on(9, "PUT", "/kv/c")
	want("created c, updated a", true, since(2))

	for _, query := range []string{
		"after=x", "after=0", "after=1.!", "limit=1001", "since=soon", "index=1", "key=", "key=a&prefix=a", "group=x",
	} {
		s.Get("/changes?"+query).Want(400, "bad_request")
	}
}

func TestLogBeforeTheHistoryTakesSeveralScans(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	const count = 600
	for i := range count {
		s.Put(fmt.Sprintf("/kv/%04000d", i), "").Want(200)
	}
	l.DropHistory()
	got, _ := readLog(t, clientOf(t, s, "", nil), client.LogOptions{Limit: 1000})
	require.Equal(t, count, strings.Count(got, "created"))
}

func TestLogHasOnlyReadableKeys(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	writer, author := l.Token(t, `{"keys":{"":"write"}}`, 0)
	reader, _ := l.Token(t, `{"keys":{"":"list","b":"read","d":"read"}}`, 0)
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		s.Put("/kv/"+key, "v", "X-Konsul-Token", writer).Want(200)
	}
	s.Delete("/kv?all=true", "X-Konsul-Token", writer).Want(200)
	for limit := range 4 {
		got, last := readLog(t, clientOf(t, s, reader, nil), client.LogOptions{Limit: limit})
		require.Equal(t, "deleted b, deleted d, created d, created b", got)
		require.Equal(t, author, last.Changes[0].Author)
	}
	got, _ := readLog(t, clientOf(t, s, reader, nil), client.LogOptions{Key: "b", Author: author})
	require.Equal(t, "deleted b, created b", got)
	s.Get("/changes?key=a", "X-Konsul-Token", reader).Want(403)
	s.Get("/changes?prefix=a", "X-Konsul-Token", reader).Want(403)
}

func TestALogThatTakesTooLongSaysWhatToDo(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ReadTimeout: -1}}, l, nil)
	s.Put("/kv/k", "v").Want(200)
	require.Contains(t, s.Get("/changes").String("error"), "use a longer prefix")
}
