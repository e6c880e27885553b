package api_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// openWatch opens a watch of a key from an address, and returns its status and its connection.
func openWatch(t *testing.T, s *apitest.Server, from, key, secret string) (int, net.Conn) {
	t.Helper()
	request := fmt.Sprintf("GET /watch?key=%s HTTP/1.1\r\nHost: localhost\r\nX-Konsul-Token: %s\r\n\r\n", key, secret)
	conn := send(t, s.HTTP.Listener.Addr().String(), from, request)
	return readStatus(conn), conn
}

// 30 pods take all slots and keep asking for more, while 10 other pods open 3 watches each.
func TestAReleaseThatLeaksWatchesLocksNoOtherPodOut(t *testing.T) {
	t.Parallel()
	for _, tokens := range []string{"no tokens", "one name", "two names"} {
		bubble.Run(t, tokens, func(t *testing.T) {
			const slots = 200
			l := apitest.NewLocal(t)
			leaking, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
			sound := leaking
			if tokens == "two names" {
				sound, _ = l.Token(t, `{"keys":{"":"read"}}`, 0)
			}
			writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
			cfg := apitest.Config{Service: service.Config{ACL: tokens != "no tokens"}}
			cfg.HTTP.MaxWaiting = slots
			s := apitest.Start(t, cfg, l, nil)
			leak := func(n int) (granted int) {
				for i := range n {
					status, _ := openWatch(t, s, fmt.Sprint("10.0.1.", 1+i%30), "leaked", leaking)
					if status == http.StatusOK {
						granted++
					}
				}
				return granted
			}
			require.Equal(t, slots, leak(slots+30))

			var watches []net.Conn
			for i := range 30 {
				status, conn := openWatch(t, s, fmt.Sprint("10.0.2.", 1+i%10), "config", sound)
				require.Equal(t, http.StatusOK, status)
				watches = append(watches, conn)
			}
			leak(60)
			s.Put("/kv/config", "new", "X-Konsul-Token", writer).Want(200)
			for _, conn := range watches {
				require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
				events, _ := io.ReadAll(conn)
				require.Contains(t, string(events), "event: put")
			}
		})
	}
}

func TestADisplacedWaitGetsTheReason(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, token := startWithOpenKeys(t, api.Config{MaxWaiting: 4})
		watch := s.Watch("/watch?key=a")
		read := fmt.Sprint("/kv/a?index=", s.Put("/kv/b", "x").Index())
		oldRead, newRead := apitest.Blocked(t, s, read), apitest.Blocked(t, s, read)
		newWatch := s.Watch("/watch?key=a")
		s.Get("/watch?key=a").Want(429, "overloaded")

		own := s.Watch("/watch?key=a", token...)
		ended := watch.Next()
		require.Equal(t, "error", ended.Event)
		require.Contains(t, ended.Data, `"code":"overloaded"`)
		s.Watch("/watch?key=a", token...)
		require.NotEmpty(t, (<-oldRead).Want(429, "overloaded").Header.Get("Retry-After"))
		s.Get(read).Want(429, "overloaded")

		s.Put("/kv/a", "x")
		require.Equal(t, newWatch.Next(), own.Next())
		(<-newRead).Want(200)
	})
}

func TestAClientThatHoldsNothingIsNotBlamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, token := startWithOpenKeys(t, api.Config{MaxWaiting: 1})
		s.Watch("/watch?key=a")
		refused := s.Get("/watch?key=a", token...).Want(429, "overloaded")
		require.Equal(t, "the node has too many watches and waiting reads: try again later", refused.String("error"))
	})
}

// displacedClient is a Go client whose oldest wait can be displaced.
type displacedClient struct {
	*client.Client
	s        *apitest.Server
	requests atomic.Int32 // that wait
}

// newDisplacedClient starts a node with slots for two waits of the client, and one other wait.
func newDisplacedClient(t *testing.T) *displacedClient {
	t.Helper()
	c := &displacedClient{s: greedy(t, apitest.Config{HTTP: api.Config{MaxWaiting: 3}})}
	transport := &http.Transport{DialContext: bubble.Network{From: hostileAddress}.DialContext}
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Path == "/watch" || r.URL.Query().Has("index") || r.URL.Query().Has("wait") {
			c.requests.Add(1)
		}
		return nil, nil
	}
	cfg := client.Config{Addresses: []string{c.s.URL}, HTTPClient: &http.Client{Transport: transport}}
	var err error
	c.Client, err = client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// displace makes the client lose the wait that it has begun, and keeps it out for a minute. One
// other wait must be open. Meanwhile the client may ask about once a second. After the call of free
// it can get a slot again.
func (c *displacedClient) displace(t *testing.T) (free func()) {
	t.Helper()
	synctest.Wait()
	status, _ := openWatch(t, c.s, hostileAddress, "leaked", "")
	require.Equal(t, http.StatusOK, status)
	require.EqualValues(t, 3, apitest.Metric(t, c.s, "konsul_http_waiting"))
	status, conn := openWatch(t, c.s, "10.0.2.1", "other", "")
	require.Equal(t, http.StatusOK, status)

	c.requests.Store(0)
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	events, _ := io.ReadAll(conn)
	require.NotContains(t, string(events), "event: error", "the client has displaced the newcomer")
	require.Greater(t, c.requests.Load(), int32(10), "the client has stopped asking")
	require.Less(t, c.requests.Load(), int32(70), "the client does not back off")
	return func() { _ = conn.Close() }
}

func TestADisplacedWatchMissesNoChange(t *testing.T) {
	t.Parallel()
	type watch func(ctx context.Context, c *client.Client, saw func(value []byte, err error))
	for name, tt := range map[string]struct {
		watch watch
		want  string
	}{
		"Watch": {want: "^123$", watch: func(ctx context.Context, c *client.Client, saw func([]byte, error)) {
			for change, err := range c.Watch(ctx, client.WatchOptions{Key: "k"}) {
				saw(nil, err)
				for _, event := range change.Events {
					saw(event.Entry.Value, nil)
				}
			}
		}},
		"WatchPrefix": {want: "^1?2?3$", watch: func(ctx context.Context, c *client.Client, saw func([]byte, error)) {
			for state, err := range c.WatchPrefix(ctx, "k") {
				saw(state.Entries["k"].Value, err)
			}
		}},
		"WatchKey": {want: "^3$", watch: func(ctx context.Context, c *client.Client, saw func([]byte, error)) {
			for entry, err := range c.WatchKey(ctx, "k") {
				saw(entry.Value, err)
			}
		}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := newDisplacedClient(t)
			openWatch(t, c.s, "10.0.2.2", "other", "")
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var values string
			var watching sync.WaitGroup
			watching.Go(func() {
				tt.watch(ctx, c.Client, func(value []byte, err error) {
					values += string(value)
					assert.True(t, err == nil || ctx.Err() != nil, "the watch has ended: %v", err)
				})
			})

			free := c.displace(t)
			for i := range 3 {
				c.s.Put("/kv/k", strconv.Itoa(i+1)).Want(200)
			}
			free()
			time.Sleep(3 * time.Second)
			stop()
			watching.Wait()
			require.Regexp(t, tt.want, values)
		})
	}
}

func TestADisplacedContenderKeepsItsPlace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newDisplacedClient(t)
		holder := session(t, c.s, "")
		c.s.Put("/kv/job?acquire="+holder, "").Want(200)
		locked := make(chan *client.Lock, 1)
		go func() {
			lock, err := c.Lock(t.Context(), "job", client.LockOptions{TTL: time.Hour})
			assert.NoError(t, err)
			locked <- lock
		}()
		synctest.Wait()
		later := make(chan *apitest.Response, 1)
		acquire := "/kv/job?wait=5m&acquire=" + session(t, c.s, "")
		go func() { later <- c.s.Put(acquire, "") }()

		free := c.displace(t)
		free()
		time.Sleep(3 * time.Second)
		c.s.Put("/kv/job?release="+holder, "").Want(200)
		synctest.Wait()
		require.Empty(t, later, "the later contender has passed the displaced one")
		require.NoError(t, (<-locked).Unlock(t.Context()))
		(<-later).Want(200)
	})
}
