package api_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/loglimit"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// takeLog returns the lines since the last call, in a bubble.
func takeLog(l *testkit.Log) string {
	synctest.Wait() // a request is logged after its response
	return l.Take()
}

// delayedConn delays each write.
type delayedConn struct {
	net.Conn
	delay *atomic.Int64
}

func (c delayedConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(c.delay.Load()))
	return c.Conn.Write(b)
}

func TestASlowRequestIsLogged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		c := clustertest.Started(t, clustertest.Options{Store: func(c *raftstore.Config) {
			c.Heartbeat, c.Election = 2*time.Second, 2*time.Second
			c.Wrap = func(conn net.Conn, _ string) (net.Conn, error) { return delayedConn{conn, &delay}, nil }
		}})
		log, follower := &testkit.Log{}, c.Followers()[0]
		cfg := apitest.Config{Service: service.Config{Logger: loglimit.New(hclog.LoggerOptions{Output: log})}}
		s := apitest.Start(t, cfg, service.NodeOf(follower.Store), follower.Manager)

		index := s.Put("/kv/private", "1").Want(200).Index()
		s.Get("/kv/private?wait=2s&index=" + strconv.FormatUint(index, 10)).Want(200)
		watch := s.Watch("/watch?prefix=")
		time.Sleep(time.Second)
		watch.Close()
		body, slowly := io.Pipe()
		time.AfterFunc(time.Second, func() { slowly.Close() })
		resp, err := s.HTTP.Client().Do(s.Request(http.MethodPut, "/kv/private", body))
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
		require.Empty(t, takeLog(log), "waiting for a change or for the client is not slow")

		delay.Store(int64(300 * time.Millisecond)) // one round trip makes a request slow
		s.Put("/kv/private", "2", "X-Request-Id", "r1").Want(200)
		line := takeLog(log)
		require.Regexp(t,
			`slow request: request_id=r1 method=PUT route=\S+ status=200 took=\S+ .*replication=\S+ .*forward=`, line)
		require.NotContains(t, line, "private")
		s.Get("/kv/private").Want(200)
		require.Regexp(t, `slow request: .* method=GET .* read_index=`, takeLog(log))

		var wg sync.WaitGroup
		for range 30 {
			wg.Go(func() { s.Get("/kv/private") })
		}
		wg.Wait()
		require.Equal(t, 18, strings.Count(takeLog(log), "slow request"), "the log allows 20 lines a minute")
		delay.Store(0)
	})
}

func TestProfiles(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, apitest.SomeCluster())
	admin, _ := l.Token(t, `{"cluster":"write"}`, 0)
	get := func(target string) *apitest.Response { return s.Get("/debug/pprof/"+target, "X-Konsul-Token", admin) }
	l.SetUnreadable(raftstore.ErrNotReady) // such a node needs a diagnosis most

	require.Contains(t, string(get("goroutine?debug=1").Want(200).Body), "TestProfiles")
	for _, name := range []string{"cmdline", "symbol", "block"} {
		get(name).Want(404, "not_found")
	}
	for _, target := range []string{
		"profile?seconds=61", "heap?seconds=61", "trace?seconds=-1", "trace?seconds=NaN", "trace?seconds=x",
		"heap?seconds=1&debug=1", "heap?gc=x",
	} {
		get(target).Want(400, "bad_request")
	}

	for _, target := range []string{
		"profile?seconds=0.01&debug=1", "heap?gc=1", "allocs?seconds=0.01&gc=1", "goroutine?debug=0&gc=1",
	} {
		_, err := profile.ParseData(get(target).Want(200).Body)
		require.NoError(t, err, target)
	}
	require.Contains(t, string(get("trace?seconds=0.01").Want(200).Body[:16]), "trace")

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	get("heap?gc=1").Want(200) // as text, the allocations of all earlier tests could exceed the limit
	runtime.ReadMemStats(&after)
	require.Greater(t, after.NumForcedGC, before.NumForcedGC)

	stacks := string(get("goroutine?debug=2").Want(200).Body)
	require.Contains(t, stacks, "[running]:")
	require.Contains(t, stacks, "(*Admin).Profile(...)\n")
	require.NotRegexp(t, `[({ ]0x`, stacks, "an argument of a function")

	delta := make(chan *apitest.Response)
	go func() { delta <- get("goroutine?seconds=60") }()
	waiting := regexp.MustCompile(`sleep\.For.*\n.*admin\.writeDelta`)
	testkit.Until(t, "the first half of the delta", func() bool { return waiting.Match(get("goroutine?debug=1").Body) })
	go waitForTheEnd(t.Context())

	// A recording excludes another one, but no other profile. It ends when the node stops.
	first := make(chan *apitest.Response)
	go func() { first <- get("profile?seconds=60") }()
	testkit.Until(t, "the CPU profile", func() bool {
		return bytes.Contains(get("goroutine?debug=1").Body, []byte("pprof.profileWriter"))
	})
	get("profile").Want(429, "overloaded")
	get("trace").Want(429, "overloaded")
	s.Drain()
	require.Equal(t, []byte{0x1f, 0x8b}, (<-first).Want(200).Body[:2], "gzip")

	change, err := profile.ParseData((<-delta).Want(200).Body)
	require.NoError(t, err)
	require.Positive(t, change.DurationNanos)
	require.Contains(t, change.String(), "waitForTheEnd")
	require.NotContains(t, change.String(), "testing.(*M).Run", "a goroutine that has not changed")
}

func TestTooManyGoroutinesAreNotListed(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, apitest.SomeCluster())
	admin, _ := l.Token(t, `{"cluster":"write"}`, 0)
	var idle sync.WaitGroup
	t.Cleanup(idle.Wait)
	for range 10_000 {
		idle.Go(func() { waitForTheEnd(t.Context()) })
	}
	s.Get("/debug/pprof/goroutine?debug=2", "X-Konsul-Token", admin).Want(413, "too_large")
}

func waitForTheEnd(ctx context.Context) { <-ctx.Done() }
