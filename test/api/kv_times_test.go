package api_test

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// setClock gives the next writes a time on a day after the start of the node, and returns its text.
func setClock(l *apitest.Local, minute int) string {
	at := time.Date(2100, 3, 1, 9, minute, 0, 120_000, time.UTC)
	l.Wall = func() time.Time { return at }
	return wire.FormatTime(at)
}

func TestReadsAndEventsHaveTimeAndAuthor(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	login := func() (header []string, id string) {
		secret, id := l.Token(t, `{"keys":{"":"write"}}`, 0)
		return []string{"Authorization", "Bearer " + secret}, id
	}
	timeAndAuthor := func(minute int, author string) string {
		return fmt.Sprintf(`"time":%q,"author":%q`, setClock(l, minute), author)
	}
	writer, writerID := login()
	deleter, deleterID := login()
	live := s.Watch("/watch?prefix=&prev", writer...)

	written := timeAndAuthor(1, writerID)
	for _, key := range []string{"a", "b/1", "c?ttl=1m"} {
		s.Put("/kv/"+key, "v", writer...).Want(200)
	}
	deleted := timeAndAuthor(2, deleterID)
	for _, target := range []string{"/kv/a", "/kv/c", "/kv?values"} {
		require.Contains(t, string(s.Get(target, deleter...).Want(200).Body), written+"}", target)
	}
	txn := s.Post("/txn", `{"then":[{"op":"get","key":"a"},{"op":"delete","key":"a"}]}`, deleter...)
	require.Contains(t, string(txn.Want(200).Body), written+"}")
	deletedByPrefix := timeAndAuthor(3, deleterID)
	s.Delete("/kv?prefix=b/", deleter...).Want(200)
	expired := timeAndAuthor(4, "konsul/expiry")
	l.Advance(2 * time.Minute)

	for key, want := range map[string]string{"a": deleted, "b/1": deletedByPrefix, "c": expired} {
		require.Contains(t, string(s.Get("/changes?key="+key, writer...).Body), want+`,"kind":"deleted"`)
	}
	resumed := s.Watch("/watch?prefix=&prev&from=2100-03-01T09:00:00Z", writer...)
	require.Equal(t, live.Header.Get("X-Konsul-Index"), resumed.Header.Get("X-Konsul-Index"))
	prev := written + "},"
	for _, want := range []string{written, written, written, prev + deleted, prev + deletedByPrefix, prev + expired} {
		require.Contains(t, live.Next().Data, want+`,"last":true}`)
		require.Contains(t, resumed.Next().Data, want+`,"last":true}`)
	}
}

func TestEveryReadTakesATime(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	at := setClock(l, 1)
	index := s.Put("/kv/k", "old").Want(200).Index()
	setClock(l, 2)
	s.Put("/kv/k", "new").Want(200)
	s.PutJSON("/services/web", `{"address":"10.0.0.1","port":80}`).Want(200)

	for target, statusAtOldest := range map[string]int{
		"/kv/k?at=":                        404,
		"/changes?key=k&at=":               200,
		"/kv?values&consistency=stale&at=": 200,
		"/export?at=":                      200,
		"/services?at=":                    200,
		"/services/web?at=":                404,
		"/checks?at=":                      200,
		"/sessions?at=":                    200,
		"/watch?key=k&wait=0s&from=":       200,
	} {
		byTime := s.Get(target + at)
		require.Equal(t, index, byTime.Index(), target)
		require.Equal(t, string(s.Get(fmt.Sprint(target, index)).Body), string(byTime.Body), target)
		for _, invalid := range []string{"", "-10m", "yesterday", "2100-03-01T09:30:00"} {
			s.Get(target+invalid).Want(400, "bad_request")
		}
		tooOld := s.Get(target+"24h").Want(410, "compacted")
		require.Contains(t, tooOld.String("error"), "begins at "+tooOld.String("oldest_time"))
		s.Get(target + tooOld.String("oldest_time")).Want(statusAtOldest)
	}
	require.Equal(t, index, s.Post("/batch/get?at="+at, `{"keys":["k"]}`).Want(200).Uint("index"))
	require.Equal(t, index, s.Get("/kv/k?at=2100-03-01T10:01:30+01:00").Want(200).Index())
	require.Equal(t, "new", s.Get("/kv/k?at=9999-01-01T00:00:00Z").Want(200).String("value"))
}

func TestThePlusOfAZoneMayBeUnescaped(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	setClock(l, 1)
	index := s.Put("/kv/k", "old").Want(200).Index()
	setClock(l, 2)
	s.Put("/kv/k", "new").Want(200)
	for _, at := range []string{"2100-03-01%2010:01:30%20+0100", "Mon+Mar+1+10:01:30+2100++0100"} {
		require.Equal(t, index, s.Get("/kv/k?at="+at).Want(200).Index(), at)
	}
	refusal := s.Get("/kv/k?at=Mon+Mar+1+10:01:30+2100").Want(400, "bad_request")
	require.Contains(t, refusal.String("error"), "and a zone", "the year is no offset")
}

func TestAUnixTimeIsRefusedAsEveryPoint(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	newest := s.Put("/kv/k", "v").Want(200).Index()
	const unix = "1800000000"
	check := func(target string, a *apitest.Response) {
		require.Equal(t, newest, a.Want(400, "bad_request").Uint("newest_index"), target)
		require.Contains(t, a.String("error"), "a number is always an index", target)
	}
	for _, target := range []string{
		"/changes?since=", "/changes?consistency=stale&since=", "/changes?at=1&since=", "/changes?at=",
		"/diff?from=", "/diff?from=1&to=", "/kv/k?at=", "/kv?at=", "/export?at=", "/services?at=", "/watch?key=k&from=",
	} {
		check(target, s.Get(target+unix))
	}
	for target, body := range map[string]string{
		"/rollback?prefix=k&to=": "", "/rollback?prefix=k&to=1&from=": "",
		"/apply?prefix=k/&from=": `{"items":{"k/a":"v"}}`,
	} {
		check(target, s.Post(target+unix, body))
	}
	s.Get(fmt.Sprint("/changes?since=", newest)).Want(200)
	s.Get(fmt.Sprint("/changes?at=1&since=", newest)).Want(200)
	s.Get(fmt.Sprint("/changes?since=", newest+1)).Want(400, "bad_request")
}

// laggingNode has applied only its first index until a linearizable read makes it catch up.
type laggingNode struct {
	service.Node
	caughtUp atomic.Bool
}

func (n *laggingNode) Published() uint64 {
	if !n.caughtUp.Load() {
		return 1
	}
	return n.Node.Published()
}

func (n *laggingNode) View(
	ctx context.Context, o raftstore.ReadOptions,
) (service.StateView, raftstore.ReadInfo, error) {
	if o.Consistency == raftstore.Linearizable {
		n.caughtUp.Store(true)
	}
	o.At = cmp.Or(o.At, n.Published())
	return n.Node.View(ctx, o)
}

func TestAStaleLogCatchesUpWithSince(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	follower := &laggingNode{Node: l}
	s := apitest.Start(t, apitest.Config{}, follower, nil)
	s.Put("/kv/a", "v").Want(200)
	since := s.Put("/kv/b", "v").Want(200).Index()
	s.Put("/kv/c", "v").Want(200)
	follower.caughtUp.Store(false)
	require.Contains(t, string(s.Get(fmt.Sprint("/changes?consistency=stale&since=", since)).Want(200).Body), `"c"`)
}

func TestEveryDurationTakesDays(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, send := range []func(d string) *apitest.Response{
		func(d string) *apitest.Response { return s.Put("/kv/k?ttl="+d, "v") },
		func(d string) *apitest.Response { return s.PutJSON("/kv/k", `{"value":"v","ttl":"`+d+`"}`) },
		func(d string) *apitest.Response {
			return s.Post("/txn", `{"then":[{"op":"set","key":"k","value":"","ttl":"`+d+`"}]}`)
		},
	} {
		s.Delete("/kv/k")
		send("1d12h").Want(200)
		require.Regexp(t, `^(36h0m0s|35h59m)`, s.Get("/kv/k").String("expires_in"))
		require.Contains(t, send("30").Want(400, "bad_request").String("error"), "with a unit")
	}
}

// The example is that of "Times and authors" in docs/http-keys.md.
func TestATimeAfterTheClockSteppedBack(t *testing.T) {
	t.Parallel()
	s, l := apitest.StartLocal(t)
	var indexes []uint64
	for _, minute := range []int{30, 34, 32, 36} {
		setClock(l, minute)
		indexes = append(indexes, s.Put("/kv/k", "v").Want(200).Index())
	}
	for minute, want := range map[int]uint64{31: indexes[0], 33: indexes[2], 35: indexes[2]} {
		require.Equal(t, want, s.Get(fmt.Sprintf("/kv/k?at=2100-03-01T09:%d:00Z", minute)).Want(200).Index())
	}
}

func TestThePagesOfAListResolveATimeOnce(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	s.Post("/batch/set", `{"items":{"a":"","b":""}}`).Want(200)
	future := client.AsOf(client.Point{Time: time.Now().Add(time.Hour)})
	var listed []string
	for key, err := range c.Keys(t.Context(), client.ListOptions{PageSize: 1}, future) {
		require.NoError(t, err)
		listed = append(listed, key)
		s.Delete("/kv/b").Want(200)
	}
	require.Equal(t, []string{"a", "b"}, listed)
}
