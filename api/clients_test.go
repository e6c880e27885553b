package api_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// from sends a GET from another address of this machine, and returns the status.
func from(t *testing.T, address string, s *apitest.Server, target string, secret ...string) int {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	c := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}, Timeout: testkit.Timeout}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.HTTP.URL+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header["X-Konsul-Token"] = secret
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// A client that uses its share of the requests in progress is refused, and others are not.
func TestOneClientCannotTakeAllRequests(t *testing.T) {
	node := &apitest.Node{Node: apitest.NewLocal(t)}
	s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxInFlight: 4, ClientShare: 50}}, node, nil)
	entered, leave := make(chan struct{}), make(chan struct{})
	node.ApplyFunc = func(context.Context, proto.Message, string) (*command.Result, error) {
		entered <- struct{}{}
		<-leave
		return nil, raftstore.ErrNoLeader
	}
	var writes sync.WaitGroup
	for i := range 2 {
		writes.Go(func() { s.Put(fmt.Sprint("/kv/", i), "x").Want(503) })
		<-entered
	}
	if a := s.Get("/kv/a").Want(429, "overloaded"); a.Header.Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
	s.Get("/health").Want(200)
	if got := from(t, "127.0.0.2", s, "/kv/a"); got != 404 {
		t.Errorf("another client gets %d", got)
	}
	close(leave)
	writes.Wait()
	s.Get("/kv/a").Want(404)
}

// The same for watches and waiting reads, for addresses and for tokens.
func TestOneClientCannotTakeAllWatches(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, HTTP: api.Config{MaxWaiting: 4, ClientShare: 50}}, l, nil)
	secret, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
	target := "/watch?key=a"
	w := s.Watch(target, "X-Konsul-Token", secret)
	s.Watch(target, "X-Konsul-Token", secret)
	s.Get(target, "X-Konsul-Token", secret).Want(429, "overloaded")
	s.Get("/kv/a?index=1", "X-Konsul-Token", secret).Want(429, "overloaded")
	s.Get("/kv/a", "X-Konsul-Token", secret).Want(404)
	if got := from(t, "127.0.0.2", s, "/kv/a?index=1&wait=1ms", secret); got != 429 {
		t.Errorf("the same token from another address gets %d", got)
	}
	l.SetPolicy(t, "anonymous", `{"keys":{"":"read"}}`)
	if got := from(t, "127.0.0.2", s, "/kv/a?index=1&wait=1ms"); got != 404 {
		t.Errorf("another client gets %d", got)
	}
	w.Close()
	testkit.Until(t, "a free slot for a watch", func() bool { return s.Get("/kv/a?index=1&wait=1ms", "X-Konsul-Token", secret).Status == 404 })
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
