package api_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// startWithOpenKeys starts a server whose keys anyone may use, and returns the header of a token.
// All requests come from one address, as behind a host agent.
func startWithOpenKeys(t *testing.T, cfg api.Config) (s *apitest.Server, node *apitest.Node, token []string) {
	t.Helper()
	l := apitest.NewLocal(t)
	node = &apitest.Node{Node: l}
	l.SetPolicy(t, "anonymous", `{"keys":{"":"write"},"cluster":"read"}`)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	s = apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, HTTP: cfg}, node, nil)
	return s, node, []string{"X-Konsul-Token", secret}
}

func TestOneClientCannotTakeAllRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, node, token := startWithOpenKeys(t, api.Config{MaxInFlight: 4})
		entered := make(chan struct{})
		node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
			entered <- struct{}{}
			time.Sleep(time.Second)
			return nil, raftstore.ErrNoLeader
		}
		var writes sync.WaitGroup
		for i := range 4 {
			writes.Go(func() { s.Put(fmt.Sprint("/kv/", i), "x").Want(503) })
			<-entered
		}
		refused := s.Get("/kv/a").Want(429, "overloaded")
		require.NotEmpty(t, refused.Header.Get("Retry-After"))
		s.Get("/health/live").Want(200)
		s.Get("/kv/a", token...).Want(404)
		writes.Wait()
		s.Get("/kv/a").Want(404)
	})
}

func TestAClientThatDoesNotReadIsNotInProgress(t *testing.T) {
	t.Parallel()
	const get = "GET /kv/value HTTP/1.1\r\nHost: localhost\r\n"
	for name, tt := range map[string]struct {
		size     int
		requests string
	}{
		"a large response": {512 << 10, get + "\r\n"},
		"unread bodies":    {1000, strings.Repeat(get+"Content-Length: 1\r\n\r\nx", 300)},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s, _, _ := startWithOpenKeys(t, api.Config{MaxInFlight: 1})
			s.Put("/kv/value", strings.Repeat("x", tt.size)).Want(200)
			apitest.Raw(t, s, tt.requests)
			s.Get("/kv/a").Want(404)
		})
	}
}

// stalledWriter runs a function in each Write.
type stalledWriter struct {
	http.ResponseWriter
	meanwhile func()
}

func (w stalledWriter) Write(b []byte) (int, error) {
	w.meanwhile()
	return w.ResponseWriter.Write(b)
}

func TestASmallResponseIsNotInProgressWhileItIsSent(t *testing.T) {
	t.Parallel()
	s, _, _ := startWithOpenKeys(t, api.Config{MaxInFlight: 1})
	status := 0
	w := stalledWriter{httptest.NewRecorder(), func() { status = s.Get("/kv/a").Status }}
	s.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/kv/a", nil))
	require.Equal(t, 404, status)
}

// The documented number needs the default limits of both watches and connections. A flood of
// connections then ends none of the watches, even from their own address.
func TestOneApplicationGetsTheDocumentedWatches(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		const documented, watch = 12_500, "GET /watch?key=a HTTP/1.1\r\nHost: localhost\r\n\r\n"
		s := greedy(t, apitest.Config{Native: native.Config{Keepalive: time.Hour}})
		for range documented {
			require.Equal(t, 200, readStatus(send(t, s.HTTP.Listener.Addr().String(), "", watch)))
		}
		s.Get("/watch?key=a").Want(429, "overloaded")
		for range 4500 {
			send(t, s.HTTP.Listener.Addr().String(), "", "")
		}
		require.Equal(t, 200, readStatus(hostile(t, s, rawGet("/health/live"))))
		require.EqualValues(t, documented, apitest.Metric(t, s, "konsul_watchers"))
	})
}

func TestAnonymousClientsCannotTakeAllConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, node, token := startWithOpenKeys(t, api.Config{MaxConnections: 8})
		done := make(chan struct{})
		defer close(done)
		node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
			<-done
			return nil, raftstore.ErrNoLeader
		}
		for range 8 {
			apitest.Raw(t, s, "DELETE /kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n")
		}
		s.Get("/kv/a", token...).Want(404)
	})
}

// The check of a token may wait for the leader. A flood must not displace the connection meanwhile.
func TestAConnectionGetsItsNameWithoutTheLeader(t *testing.T) {
	t.Parallel()
	s, node, token := startWithOpenKeys(t, api.Config{MaxConnections: 4})
	asked := make(chan struct{}, 16)
	elected := make(chan struct{})
	node.ViewFunc = func(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
		asked <- struct{}{}
		<-elected
		return nil, raftstore.ReadInfo{}, raftstore.ErrNoLeader
	}
	send := func(secret string) net.Conn {
		conn := apitest.Raw(t, s, "GET /metrics HTTP/1.1\r\nHost: localhost\r\nX-Konsul-Token: "+secret+"\r\n\r\n")
		<-asked
		return conn
	}
	own := send(token[1])
	for range 8 {
		send("invented")
	}
	s.Get("/health/live").Want(200)
	close(elected)
	_, err := own.Read(make([]byte, 1))
	require.NoError(t, err, "the connection had no name before its request waited")
}

func TestAnonymousClientsDoNotUseTheRateOfAToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, token := startWithOpenKeys(t, api.Config{ClientRate: 2})
		s.Get("/kv/a").Want(404)
		s.Get("/kv/a", "X-Konsul-Token", "invented").Want(401)
		s.Get("/kv/a", "X-Konsul-Token", "also invented").Want(429)
		s.Get("/openapi.json").Want(429)

		s.Get("/kv/a", token...).Want(404)
		s.Get("/openapi.json", token...).Want(200) // a route that needs no token
		s.Get("/kv/a", token...).Want(429)
	})
}

func TestTheTokensOfANameHaveOneRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{ClientRate: 1}, Service: service.Config{ACL: true}}, l,
			nil)
		getAs := func(id, name string) *apitest.Response {
			secret, hash := acl.NewSecret()
			l.ChangeACL(t, &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: id, Name: name, Sha256: hash[:]})
			return s.Get("/acl/self", "X-Konsul-Token", secret)
		}
		getAs("1", "shop").Want(200)
		getAs("2", "shop").Want(429)
		getAs("3", "pay").Want(200)
	})
}

// With a rate a client gets 429 beyond it, and is served again a moment later. Health checks do not
// count.
func TestRateOfAClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{ClientRate: 3}}, apitest.NewLocal(t), nil)
		refused := 0
		for range 20 {
			s.Get("/health/ready").Want(200)
			if a := s.Get("/kv/a"); a.Status == 429 {
				refused++
				if a.Header.Get("Retry-After") == "" {
					t.Fatal("no Retry-After")
				}
			}
		}
		if refused != 17 {
			t.Errorf("%d of 20 requests were refused, want 17", refused)
		}
		time.Sleep(334 * time.Millisecond)
		s.Get("/kv/a").Want(404)
		s.Get("/kv/a").Want(429)
	})
}
