package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

const stateWatch = "/watch?state=true&prefix=a/"

// untilLast returns the events up to the next last one as a text such as "reset a/1=x -a/2", and
// the id of that event.
func untilLast(t *testing.T, w *apitest.Events) (text, id string) {
	t.Helper()
	var parts []string
	for {
		f := w.Next()
		var data struct {
			Key, Value string
			Last       bool
		}
		apitest.Parse(t, []byte(f.Data), &data)
		switch f.Event {
		case "put":
			parts = append(parts, data.Key+"="+data.Value)
		case "delete":
			parts = append(parts, "-"+data.Key)
		case "reset", "synced":
			parts = append(parts, f.Event)
		default:
			require.Equal(t, "alive", f.Event, f.Data)
		}
		if data.Last {
			return strings.Join(parts, " "), f.ID
		}
	}
}

// wantEvents compares the result of untilLast, and returns the id.
func wantEvents(t *testing.T, w *apitest.Events, want string) (id string) {
	t.Helper()
	got, id := untilLast(t, w)
	require.Equal(t, want, got)
	return id
}

func TestAWatchBeginsWithTheState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := apitest.StartLocal(t)
		writer := clientOf(t, s, "", nil)
		wantEvents(t, s.Watch(stateWatch), "reset synced")
		index := setKeys(t, writer, "1", "a/x", "a/y", "b")

		w := s.Watch(stateWatch)
		about := fmt.Sprintf(`{"index":%d,"cluster":"test","partial":false}`, index)
		require.Equal(t, apitest.Frame{ID: "0", Event: "reset", Data: about}, w.Next())
		id := wantEvents(t, w, "a/x=1 a/y=1 synced")
		require.Equal(t, apitest.Frame{Event: "alive", Data: "{}"}, w.Next())
		setKeys(t, writer, "2", "a/x", "a/z")
		wantEvents(t, w, "a/x=2 a/z=2")
		s.Delete("/kv/a/y").Want(200)
		wantEvents(t, w, "-a/y")

		resumed := s.Watch(stateWatch, "Last-Event-ID", id)
		wantEvents(t, resumed, "a/x=2 a/z=2")
		wantEvents(t, resumed, "-a/y")

		for _, query := range []string{
			"key=a", "services", "prefix=a&from=1", "prefix=a&consistency=any", "prefix=a&at=1",
		} {
			s.Get("/watch?state&"+query).Want(400, "bad_request")
		}
	})
}

// otherCluster is a node of a cluster that has the same indexes.
type otherCluster struct{ service.Node }

func (otherCluster) ClusterID() string { return "other" }

func TestAWatchStartsOverIfChangesCannotContinueTheCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, writer := startWithoutKeepalives(t)
		secret, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
		narrow, _ := l.Token(t, `{"keys":{"a/":"read"}}`, 0)
		setKeys(t, writer, "1", "a/x")
		const state = "reset a/x=1 synced"
		resume := func(s *apitest.Server, target, secret, id string) string {
			return wantEvents(t, s.Watch(target, "X-Konsul-Token", secret, "Last-Event-ID", id), state)
		}
		id := resume(s, stateWatch, secret, "")
		index, scope, _ := strings.Cut(id, "-")
		for _, id := range []string{"0", index, "nonsense", "-", "0" + id, "1000000-" + scope} {
			resume(s, stateWatch, secret, id)
		}
		resume(s, stateWatch, narrow, id)
		resume(s, stateWatch+"x", secret, id)
		resume(apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, otherCluster{l}, nil),
			stateWatch, secret, id)

		setKeys(t, writer, "1", "a/x")
		l.DropHistory()
		l.RaiseWatermark(t)
		resume(s, stateWatch, secret, id)
	})
}

func TestAWatchStartsOverAfterARestoreAndASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startLossyCluster(t, 3, func(cfg *raftstore.Config) { cfg.TrailingLogs, cfg.MaxAppendEntries = 4, 4 })
		lagging := c.Followers()[0]
		leader, follower := c.servers[c.Leader()], c.servers[lagging]
		leader.Put("/kv/a/x", "saved").Want(200)
		backup := leader.Get("/snapshot").Want(200).Body
		w := follower.Watch(stateWatch)
		wantEvents(t, w, "reset a/x=saved synced")

		c.partition(split(lagging.Raft))
		for range 20 {
			leader.Put("/kv/other", "v").Want(200)
		}
		leader.Put("/kv/a/x", "missed").Want(200)
		for range 20 {
			leader.Put("/kv/other", "v").Want(200)
		}
		leader.Post("/cluster/snapshot", "").Want(200)
		c.heal()
		id := wantEvents(t, w, "reset a/x=missed synced")

		leader.Put("/snapshot", string(backup)).Want(200)
		wantEvents(t, w, "reset a/x=saved synced")
		wantEvents(t, leader.Watch(stateWatch, "Last-Event-ID", id), "reset a/x=saved synced")
	})
}

// interrupted calls during before the first write of a response, and records the largest write.
type interrupted struct {
	largest
	during func()
}

func (w *interrupted) Write(b []byte) (int, error) {
	if w.size == 0 {
		w.during()
	}
	return w.largest.Write(b)
}

// interruptState returns the stream of a watch whose client reads nothing until during has
// returned.
func interruptState(t *testing.T, s *apitest.Server, secret string, during func()) string {
	t.Helper()
	recorder := httptest.NewRecorder()
	w := &interrupted{largest{ResponseWriter: recorder}, during}
	r := httptest.NewRequest(http.MethodGet, stateWatch+"&wait=1s", nil)
	r.Header.Set("X-Konsul-Token", secret)
	s.ServeHTTP(w, r)
	require.Less(t, w.size, 64<<10, "the state is sent in pieces")
	return recorder.Body.String()
}

// The state has two pages, and a write changes a key of each.
func TestAStateIsFromOneIndex(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		s, l, writer := startWithoutKeepalives(t)
		secret, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
		for keys := range slices.Chunk(manyKeys("a/", 10_500), 1000) {
			setKeys(t, writer, "old", keys...)
		}
		stream := interruptState(t, s, secret, func() { setKeys(t, writer, "new", "a/0", "a/9999") })
		state, changes, _ := strings.Cut(stream, "event: synced")
		require.Equal(t, 10_500, strings.Count(state, `"value":"old"`), "the pages are from different states")
		require.Equal(t, 2, strings.Count(changes, `"value":"new"`))
	})
}

func TestAStateFollowsPermissions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, writer := startWithoutKeepalives(t)
		setKeys(t, writer, "x", manyKeys("a/", 1000)...)
		setKeys(t, writer, "secret", "a/listed", "a/later")
		secret, policy := l.Token(t, `{"keys":{"a/":"read","a/listed":"list"}}`, 0)

		stream := interruptState(t, s, secret, func() { l.SetPolicy(t, policy, `{"keys":{"a/999":"read"}}`) })
		states := strings.Split(stream, "event: reset")[1:]
		require.Len(t, states, 2)
		require.NotContains(t, states[0], "synced", "it would mix the keys of two permissions")
		require.Contains(t, states[1], `"partial":true`)
		require.Equal(t, 1, strings.Count(states[1], "event: put"))
		require.Contains(t, states[1], "synced")
		require.NotContains(t, stream, "secret")

		l.SetPolicy(t, policy, `{"keys":{"a/":"read","a/listed":"list"}}`)
		require.NotContains(t, interruptState(t, s, secret, func() {}), "a/listed")
		stream = interruptState(t, s, secret, func() { l.SetPolicy(t, policy, `{"keys":{"a/":"list","b":"read"}}`) })
		require.Contains(t, stream, `"code":"forbidden"`)
		require.NotContains(t, stream, "synced")
		s.Get(stateWatch, "X-Konsul-Token", secret).Want(403, "forbidden")
	})
}

// withoutLeader returns a server whose linearizable reads fail.
func withoutLeader(t *testing.T, l *apitest.Local) *apitest.Server {
	t.Helper()
	node := &apitest.Node{Node: l}
	node.ViewFunc = func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		if o.Consistency != raftstore.Stale {
			return nil, raftstore.ReadInfo{}, raftstore.ErrNoLeader
		}
		return l.View(ctx, o)
	}
	return apitest.Start(t, apitest.Config{}, node, nil)
}

func TestAStaleStateEndsItsStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := apitest.StartLocal(t)
		s.Put("/kv/a/x", "1").Want(200)
		isolated := withoutLeader(t, l)
		const target = stateWatch + "&consistency=stale"
		w := isolated.Watch(target)
		require.NotEmpty(t, w.Header.Get("X-Konsul-Staleness-Ms"))
		id := wantEvents(t, w, "reset a/x=1 synced")
		_, more := w.Frame()
		require.False(t, more)

		isolated.Get(target, "Last-Event-ID", id).Want(503, "no_leader")
		isolated.Get(target, "Last-Event-ID", "0").Want(503, "no_leader")
		s.Put("/kv/a/x", "2").Want(200)
		wantEvents(t, s.Watch(target, "Last-Event-ID", id), "a/x=2")
	})
}

func TestAnEventSourceGetsUnavailabilityAsAnEvent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := withoutLeader(t, apitest.NewLocal(t))
		f := s.Watch(stateWatch, "Accept", "text/event-stream").Next()
		require.Equal(t, "error", f.Event)
		require.Contains(t, f.Data, `"code":"no_leader"`)
		s.Get(stateWatch).Want(503, "no_leader")
		s.Get("/watch?prefix=a/", "Accept", "text/event-stream").Want(503, "no_leader")
		s.Get(stateWatch+"&unknown", "Accept", "text/event-stream").Want(400, "bad_request")
	})
}

// A client that does not read must not keep a worker or a view, or a few of them would stop all
// lists and the collection of old versions.
func TestAnUnreadStateBlocksNoOtherRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := apitest.StartLocal(t)
		writer := clientOf(t, s, "", nil)
		for i := range 8 {
			setKeys(t, writer, strings.Repeat("x", 1000), manyKeys(fmt.Sprint("a/", i, "/"), 500)...)
		}
		for range 64 {
			resp, err := s.HTTP.Client().Do(s.Request(http.MethodGet, stateWatch, nil))
			require.NoError(t, err)
			defer resp.Body.Close()
		}
		synctest.Wait()
		begin := time.Now()
		s.Get("/kv?prefix=a/1/&values=true").Want(200)
		require.Zero(t, time.Since(begin))

		s.Put("/kv/later", "x").Want(200)
		time.Sleep(2 * time.Minute) // the node disconnects the clients
		l.RaiseWatermark(t)
	})
}

func TestASmallStateWaitsForNoMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 256 << 10}})
		writer := clientOf(t, s, "", nil)
		setKeys(t, writer, "x", "a/1")
		for i := range 80 {
			setKeys(t, writer, strings.Repeat("x", 1000), manyKeys(fmt.Sprint("large/", i, "/"), 50)...)
		}
		for range 16 {
			hostile(t, s, rawGet("/watch?state=true&prefix=large/"))
		}

		begin := time.Now()
		wantEvents(t, s.Watch(stateWatch), "reset a/1=x synced")
		require.Zero(t, time.Since(begin))
	})
}

// If a state did not reserve its large values, the node would disconnect some of these clients.
func TestStatesWithLargeValuesWaitForTheirMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 2 << 20}})
		large := strings.Repeat("x", 500_000)
		for i, value := range []string{"x", large[:8000], large, "x", large} {
			s.Put(fmt.Sprint("/kv/a/", i), value).Want(200)
		}
		bodies := make([][]byte, 16)
		var clients sync.WaitGroup
		for i := range bodies {
			clients.Go(func() {
				resp, err := s.HTTP.Client().Do(s.Request(http.MethodGet, stateWatch+"&wait=0s", nil))
				if err == nil {
					defer resp.Body.Close()
					time.Sleep(10 * time.Millisecond) // the other states begin meanwhile
					bodies[i], _ = io.ReadAll(resp.Body)
				}
			})
		}
		clients.Wait()
		for _, body := range bodies {
			require.Equal(t, 5, strings.Count(string(body), "event: put"))
			require.Equal(t, 1, strings.Count(string(body), "event: synced"))
		}
	})
}
