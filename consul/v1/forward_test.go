package v1_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/consul/forward"
	"github.com/neogan74/konsul/consul/hostapi"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// server is the API of a node, with faults of its process and its network.
type server struct {
	*httptest.Server
	api      *api.Server
	last     atomic.Pointer[http.Request]
	requests atomic.Int32 // without probes
	hangs    atomic.Bool
	loses    atomic.Bool // it serves requests, and their responses are lost
}

func startUpstream(t *testing.T, cfg service.Config, node service.Node, cl admin.Cluster, recursors ...string) *server {
	t.Helper()
	s := &server{api: apitest.New(apitest.Config{Service: cfg, Recursors: recursors, Frontends: []apitest.Frontend{
		frontendV1,
		func(svc *service.Service) api.Frontend { return ui.New(svc).Frontend() },
	}}, node, cl)}
	config := s.api.HTTPServer()
	config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health/live" {
			s.requests.Add(1)
			s.last.Store(r)
		}
		switch {
		case s.hangs.Load():
			<-t.Context().Done()
		case s.loses.Load():
			s.api.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			s.api.ServeHTTP(w, r)
		}
	})
	s.Server = bubble.Serve(t, s.api.Limit(bubble.Listen(t)), config)
	t.Cleanup(s.api.Drain)
	return s
}

// startUpstreams returns two servers with the same state.
func startUpstreams(t *testing.T, cfg service.Config) (l *apitest.Local, first, second *server) {
	t.Helper()
	l = apitest.NewLocal(t)
	return l, startUpstream(t, cfg, l, nil), startUpstream(t, cfg, l, nil)
}

func newHostClient(t *testing.T, token string, servers ...*server) *hostapi.Client {
	t.Helper()
	cfg := apicall.Config{Token: token, HTTPClient: servers[0].Client()}
	for _, s := range servers {
		cfg.Addresses = append(cfg.Addresses, s.URL)
	}
	c, err := hostapi.New(cfg, apicall.Limits{})
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// startAgent returns an API that forwards everything.
func startAgent(t *testing.T, limits api.Config, cfg forward.Config) *apitest.Server {
	t.Helper()
	svc := service.New(service.Config{}, apitest.NewLocal(t), &apitest.Cluster{})
	route := forward.Route(cfg)
	return apitest.Serve(t, api.New(limits, svc,
		api.Frontend{Error: native.Frontend(svc, native.Config{}).Error, Fallback: &route},
		api.Frontend{Prefix: "/v1", LoosePaths: true, Error: v1.Frontend(svc, v1.Config{}).Error, Fallback: &route}))
}

func agentOf(t *testing.T, servers ...*server) *apitest.Server {
	t.Helper()
	return startAgent(t, api.Config{}, forward.Config{Client: newHostClient(t, "", servers...), HostID: "host-1"})
}

func TestRequestsPassUnchanged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _ := startUpstreams(t, service.Config{})
		agent := agentOf(t, s)
		for _, target := range []string{"/v1/kv/a//b%2Fc?flags=1&x=%2f+,", "//v1//kv/a", "/v1/kv/%2E%2E/a", "/kv/%61"} {
			agent.Put(target, "v", "X-Konsul-Host", "forged", "Connection", "X-Hop", "X-Hop", "1", "Origin",
				agent.URL).Want(200)
			got := s.last.Load()
			assert.Equal(t, target, got.RequestURI)
			assert.Equal(t, []string{"host-1"}, got.Header["X-Konsul-Host"])
			assert.NotContains(t, got.Header, "X-Hop")
		}
		assert.NotEmpty(t, agent.Get("/v1/kv/a").Want(200).Header.Get("X-Consul-Index"))
		agent.Do(http.MethodPost, "/kv/b?method=DELETE", "").Want(200)
		assert.Equal(t, "POST /kv/b?method=DELETE", s.last.Load().Method+" "+s.last.Load().RequestURI)
		agent.Do(http.MethodHead, "/kv/a", "").Want(200)
		agent.Do(http.MethodPatch, "/kv/a", "").Want(405)
		agent.Put("/kv/a", "v", "Origin", "http://evil.example").Want(403, "forbidden")

		// A body that is too long for the buffer, with and without a length, and a long response.
		value := strings.Repeat("x", 400<<10)
		export := fmt.Sprintf(`{"kv":{"1":{"value":%q},"2":{"value":%[1]q},"3":{"value":%[1]q}}}`, value)
		agent.Post("/import", export).Want(200)
		resp, err := agent.HTTP.Client().Do(agent.Request(http.MethodPost, "/import",
			io.MultiReader(strings.NewReader(export)), "Content-Type", "application/json"))
		require.NoError(t, err)
		resp.Body.Close()
		assert.Equal(t, 200, resp.StatusCode)
		assert.Equal(t, value, string(agent.Get("/kv/3?raw=true").Want(200).Body))
	})
}

func TestForwardedTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, s, _ := startUpstreams(t, service.Config{ACL: true})
		var fallback atomic.Value
		fallback.Store("")
		agent := startAgent(t, api.Config{}, forward.Config{
			Client:       newHostClient(t, "the agent's own", s),
			DefaultToken: func() *apicall.TokenFile { return apicall.FollowFile("", fallback.Load().(string)) },
		})
		agent.Post("/acl/bootstrap", "").Want(403) // only for the server's machine
		writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
		reader, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
		agent.Put("/kv/a", "v").Want(401)
		assert.Empty(t, api.HeaderSecret(s.last.Load().Header))

		fallback.Store(writer)
		agent.Put("/kv/a", "v").Want(200)
		agent.Put("/v1/kv/a", "v", "X-Consul-Token", "").Want(200)
		agent.Put("/v1/kv/a?token="+reader, "v").Want(403)
		for name, prefix := range map[string]string{
			"X-Consul-Token": "",
			"X-Konsul-Token": "",
			"Authorization":  "Bearer ",
		} {
			agent.Put("/v1/kv/a", "v", name, prefix+reader).Want(403)
		}
	})
}

func TestAnAgentNeitherRevealsNorRevokesItsDefaultToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, s, _ := startUpstreams(t, service.Config{ACL: true})
		secret, id := l.Token(t, `{}`, 0)
		agent := startAgent(t, api.Config{}, forward.Config{
			Client:       newHostClient(t, "", s),
			DefaultToken: func() *apicall.TokenFile { return apicall.FollowFile("", secret) },
		})
		for _, target := range []string{"/acl/self", "/v1/acl/token/self", "/v1/acl/token/self?token="} {
			for _, header := range [][]string{nil, {"X-Konsul-Token", ""}, {"Connection", "X-Konsul-Token"}} {
				body := string(agent.Get(target, header...).Want(200).Body)
				assert.Contains(t, body, id)
				assert.NotContains(t, body, secret)
			}
		}
		for _, method := range []string{http.MethodDelete, http.MethodTrace} {
			agent.Do(method, "/acl/self", "")
			assert.Empty(t, api.HeaderSecret(s.last.Load().Header), method)
		}
		for _, target := range []string{"/acl//self", "/kv/../acl/self"} { // a proxy may normalize them
			agent.Do(http.MethodDelete, target, "")
			assert.Empty(t, api.HeaderSecret(s.last.Load().Header), target)
		}
		agent.Do(http.MethodPost, "/acl/self?method=DELETE", "")
		assert.Empty(t, api.HeaderSecret(s.last.Load().Header))
		own, _ := l.Token(t, `{}`, 0)
		assert.Equal(t, own, agent.Get("/v1/acl/token/self", "X-Consul-Token", own).String("SecretID"))
	})
}

// A proxy resolves the dots, and would send the default token to another application.
func TestAnAgentStaysBelowThePathOfItsProxy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _ := startUpstreams(t, service.Config{})
		s.URL += "/konsul"
		agent := agentOf(t, s)
		for _, target := range []string{"/../other/", "/v1/kv/%2e%2e/%2E%2E/..%2fother/"} {
			assert.Contains(t, string(agent.Get(target).Want(400).Body), "a proxy would remove the dots")
		}
		assert.Zero(t, s.requests.Load())

		agent.Get("/kv/?key=../a")
		assert.Equal(t, "/konsul/kv/?key=../a", s.last.Load().RequestURI)
	})
}

func TestAWriteWithAnUnknownOutcomeIsNotRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		session := agentOf(t, second).Post("/sessions", `{"ttl":"1h"}`).String("id")
		second.requests.Store(0)
		agent := agentOf(t, first, second)
		agent.Get("/health/ready").Want(200) // net/http repeats only on a connection that was used
		first.loses.Store(true)
		lost := agent.Put("/v1/kv/a", "v", "X-Idempotency-Key", "ignored").Want(500)
		assert.Contains(t, string(lost.Body), "outcome unknown")
		assert.Empty(t, lost.Header.Get("Retry-After"))
		assert.EqualValues(t, 2, first.requests.Load()+second.requests.Load())
		agent.Get("/kv/a").Want(200)

		agentOf(t, first, second).Put("/kv/b?cas=0", "v", "Idempotency-Key", "k").Want(200)
		agentOf(t, first, second).Put("/v1/session/renew/"+session, "").Want(200)
		agentOf(t, first, second).Put("/sessions/"+session+"/renew", "").Want(200)
		agentOf(t, first, second).Get("/kv/b").Want(200)
		agentOf(t, first, second).Post("/bulk?consistency=linearizable", `{"ops":[{"op":"get","key":"b"}]}`).Want(200)
		agentOf(t, first, second).Post("/bulk", `{"ops":[{"op":"delete","key":"b"}]}`).Want(504, "outcome_unknown")
		agentOf(t, first, second).Put("/kv/c", strings.Repeat("x", 2<<20), "Idempotency-Key", "streamed").Want(504,
			"outcome_unknown")
	})
}

// The status 500 of /v1 does not say that the outcome is unknown. Only the error's code does.
func TestARenewalWithAnUnknownOutcomeIsRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := &apitest.Node{Node: apitest.NewLocal(t)}
		upstream := startUpstream(t, service.Config{}, node, nil)
		agent := agentOf(t, upstream)
		session := agent.Post("/sessions", `{"ttl":"1h"}`).String("id")
		node.ApplyFunc = func(context.Context, raftstore.Proposal) (*command.Result, error) {
			return nil, raftstore.ErrOutcomeUnknown
		}
		upstream.requests.Store(0)
		agent.Put("/v1/session/renew/"+session, "").Want(500)
		assert.Greater(t, upstream.requests.Load(), int32(1))
	})
}

func TestAnAdditionWithALostResponseCountsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		agent := agentOf(t, first, second)
		agent.Get("/health/ready").Want(200) // net/http repeats only on a connection that was used
		first.loses.Store(true)
		agent.Post("/add?key=n&delta=1", "").Want(504, "outcome_unknown")
		repeated := agentOf(t, first, second).Post("/add?key=n&delta=10", "", "Idempotency-Key", "k").Want(200)
		assert.EqualValues(t, 11, repeated.Uint("sum"))
		assert.Equal(t, "11", agent.Get("/kv/n").String("value"))
	})
}

func TestAHangingServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		first.hangs.Store(true)
		agent, begin := agentOf(t, first, second), time.Now()
		agent.Put("/kv/a", "v").Want(504, "outcome_unknown")
		agent.Get("/kv/a").Want(404)
		assert.Equal(t, time.Second, time.Since(begin))
		agentOf(t, first, second).Get("/kv/a").Want(404)

		// A caller that gives up before the probe ends.
		agent = agentOf(t, first, second)
		ctx, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond)
		defer cancel()
		_, err := agent.HTTP.Client().Do(agent.Request(http.MethodGet, "/kv/a", nil).WithContext(ctx))
		require.Error(t, err)
		synctest.Wait()
		agent.Put("/kv/a", "v").Want(200)
	})
}

func TestAWatchFollowsOtherRequestsFromAHangingServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		agent := agentOf(t, first, second)
		watch, err := agent.HTTP.Client().Do(agent.Request(http.MethodGet, "/watch?key=a", nil))
		require.NoError(t, err)
		defer watch.Body.Close()
		time.Sleep(10 * time.Second)
		first.hangs.Store(true)
		begin := time.Now()
		agent.Put("/kv/a", "v", "Idempotency-Key", "k").Want(200)
		_, err = io.ReadAll(watch.Body)
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
		assert.Less(t, time.Since(begin), 1100*time.Millisecond)
	})
}

func TestServersWithoutALeaderOrDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		nodes := clustertest.Started(t, clustertest.Options{Nodes: 2}).Nodes
		lone := nodes[0]
		nodes[1].Stop()
		testkit.Until(t, "no leader", func() bool { _, _, known := lone.Store.Leader(); return !known })
		// The node refuses the requests before the agent probes it.
		brief := service.Config{ReadTimeout: 400 * time.Millisecond, WriteTimeout: 400 * time.Millisecond}
		unready := startUpstream(t, brief, service.NodeOf(lone.Store), lone.Manager)
		down, up := startUpstream(t, service.Config{}, l, nil), startUpstream(t, service.Config{}, l, nil)
		down.Close()
		agentOf(t, down, unready, up).Put("/v1/kv/a", "v").Want(200)
		agentOf(t, down, unready, up).Get("/kv/a").Want(200)
		agentOf(t, down, up).Put("/kv/a", strings.Repeat("x", 2<<20)).Want(413)
		assert.EqualValues(t, 2, unready.requests.Load())

		agent, begin := agentOf(t, down), time.Now()
		assert.Equal(t, "No cluster leader", string(agent.Put("/v1/kv/a", "v").Want(500).Body))
		assert.LessOrEqual(t, time.Since(begin), 3*time.Second)
		agent.Get("/kv/a").Want(503, "no_leader")
	})
}

func TestWaitsAndStreams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _ := startUpstreams(t, service.Config{})
		agent := startAgent(t, api.Config{MaxInFlight: 1, MaxWaiting: 1},
			forward.Config{Client: newHostClient(t, "", s)})
		index, begin := agent.Put("/kv/a", "v").Want(200).Index(), time.Now()
		blocking := fmt.Sprint("/v1/kv/a?wait=10m&index=", index)
		agent.Get(blocking).Want(200)
		assert.GreaterOrEqual(t, time.Since(begin), 10*time.Minute)

		watch := func() io.Reader {
			synctest.Wait()
			resp, err := agent.HTTP.Client().Do(agent.Request(http.MethodGet, "/watch?key=a", nil))
			require.NoError(t, err)
			t.Cleanup(func() { resp.Body.Close() })
			require.Equal(t, 200, resp.StatusCode)
			return resp.Body
		}
		events := watch()
		time.Sleep(2 * time.Minute)
		agent.Get(blocking).Want(429)
		agent.Put("/kv/a", "second").Want(200)
		s.hangs.Store(true)
		text, err := io.ReadAll(events)
		assert.Contains(t, string(text), "second")
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)

		s.hangs.Store(false)
		events = watch()
		agent.Drain()
		_, err = io.ReadAll(events)
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}

// The agent must also end its own request, or the watch would keep its slot on the server.
func TestAnAgentBreaksADisplacedWatchOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _ := startUpstreams(t, service.Config{})
		agent := startAgent(t, api.Config{MaxWaiting: 2}, forward.Config{Client: newHostClient(t, "", s)})
		watch := func(from string) io.Reader {
			transport := &http.Transport{DialContext: bubble.Network{From: from}.DialContext}
			resp, err := transport.RoundTrip(agent.Request(http.MethodGet, "/watch?key=a", nil))
			require.NoError(t, err)
			t.Cleanup(func() { resp.Body.Close() })
			require.Equal(t, 200, resp.StatusCode)
			return resp.Body
		}
		oldest := watch("10.0.0.1")
		watch("10.0.0.1")
		watch("10.0.0.2")
		agent.Get("/watch?key=a").Want(429, "overloaded")
		require.EqualValues(t, 3, s.requests.Load(), "a refused watch must not displace a client of the server")
		_, err := io.ReadAll(oldest)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		synctest.Wait()
		require.Contains(t, string(apitest.Serve(t, s.api).Get("/metrics").Body), "konsul_watchers 2")
	})
}

func TestTheConsoleOfAServerWithTLS(t *testing.T) {
	t.Parallel()
	l, s, _ := startUpstreams(t, service.Config{ACL: true})
	secure := &server{Server: httptest.NewTLSServer(s.api)}
	defer secure.Close()
	secret, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
	agent := agentOf(t, secure)
	signIn := agent.Do(http.MethodPost, "/ui/sign-in", "secret="+secret, "Content-Type",
		"application/x-www-form-urlencoded", "Origin", agent.URL, "X-Konsul-Form", "page").Want(200)
	cookie, err := http.ParseSetCookie(signIn.Header.Get("Set-Cookie"))
	require.NoError(t, err)
	assert.False(t, cookie.Secure)
	agent.Get("/ui/keys", "Cookie", cookie.Name+"="+cookie.Value).Want(200)
}

func TestBulkWritesLeaveAServerThatRefusesThemAll(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		full := &apitest.Node{Node: l, ApplyFunc: func(context.Context, raftstore.Proposal) (*command.Result, error) {
			return nil, raftstore.ErrDiskFull
		}}
		agent := agentOf(t, startUpstream(t, service.Config{}, full, nil), startUpstream(t, service.Config{}, l, nil))
		agent.Post("/bulk", `{"ops":[{"op":"set","key":"a","value":""},{"op":"add","key":"n","delta":1}]}`).Want(200)
		assert.Equal(t, "1", string(agent.Get("/kv/n?raw=true").Want(200).Body))
	})
}

func TestAnAgentPassesProtobufOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		agent := agentOf(t, startUpstream(t, service.Config{}, apitest.NewLocal(t), nil))
		const set = "\x0a\x0b" + "\x0a\x03set" + "\x12\x01a" + "\x1a\x01\xff"
		agent.Post("/bulk", set, "Content-Type", "application/protobuf").Want(200)
		page := agent.Get("/kv?values", "Accept", "application/protobuf").Want(200)
		assert.Equal(t, "application/protobuf", page.Header.Get("Content-Type"))
		assert.Equal(t, "Accept", page.Header.Get("Vary"))
		assert.Contains(t, string(page.Body), "\x5a\x01\xff") // the field value
	})
}

// otherCluster is a node of a cluster that was set up anew.
type otherCluster struct{ service.Node }

func (otherCluster) ClusterID() string { return "other" }

func TestABlockingReadDoesNotContinueInAnotherCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := startUpstream(t, service.Config{}, apitest.NewLocal(t), nil)
		anew := startUpstream(t, service.Config{}, otherCluster{apitest.NewLocal(t)}, nil)
		written := agentOf(t, old).Put("/kv/a", "old").Want(200)
		agentOf(t, anew).Put("/kv/a", "new").Want(200)
		old.hangs.Store(true)

		target := fmt.Sprint("/kv/a?raw&wait=5m&index=", written.Index())
		agentOf(t, old, anew).Get(target, "X-Konsul-Cluster", written.Header.Get("X-Konsul-Cluster")).Want(410, "reset")
		for _, frontend := range []string{"", "/v1"} {
			begin := time.Now()
			assert.Equal(t, "new", string(agentOf(t, old, anew).Get(frontend+target).Body))
			assert.Less(t, time.Since(begin), time.Minute)
		}
		agentOf(t, old, anew).Get(fmt.Sprint("/ui/activity/change?index=", written.Index())).Want(200)
	})
}

func TestTheRefusalOfAProxyLeavesAnOutcomeUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		first.loses.Store(true)
		proxy := &server{Server: bubble.NewServer(t, http.NotFoundHandler())}
		agentOf(t, first, proxy).Put("/kv/a", "v", "Idempotency-Key", "1").Want(504, "outcome_unknown")
		agentOf(t, first, second).Put("/kv/a?cas=0", "v", "Idempotency-Key", "2").Want(409)
	})
}
