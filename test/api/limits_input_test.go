package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestInputIsBoundedBeforeItIsDecoded(t *testing.T) {
	t.Parallel()
	const smallBody = 16 << 10 // the limit of a route that needs no token
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{frontendtest.Console}}, apitest.NewLocal(t), nil)
	deep, wide := strings.Repeat("[", 17), "["+strings.Repeat("0,", 64<<10)+"0]"
	for _, c := range []struct {
		method, target, body string
		status               int
		want                 string
	}{
		{"POST", "/txn", deep, 400, "levels deep"},
		{"POST", "/import", `{"nodes":{"n":` + wide + "}}", 413, "names and values"},
		{"POST", "/batch/set", `{"items":{"\\":"\"` + deep + `"}}`, 200, "keys set"},
		{"POST", "/ui/keys/save", strings.Repeat("a&", 128), 413, "fields in the form"},
		{"POST", "/acl/bootstrap", strings.Repeat(" ", smallBody) + "{}", 413, "too large"},
		{"POST", "/ui/sign-in", strings.Repeat("a", smallBody+1), 413, "too large"},
	} {
		a := s.Do(c.method, c.target, c.body, "X-Konsul-Form", "page")
		if a.Status != c.status || !strings.Contains(string(a.Body), c.want) {
			t.Errorf("%s %.40s: %d %.300s", c.method, c.target, a.Status, a.Body)
		}
	}
}

func TestDecodedBodiesShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, entered, resume := apitest.NewLocal(t), make(chan struct{}), make(chan struct{})
		var writes atomic.Int32
		node := &apitest.Node{
			Node: l,
			ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
				if writes.Add(1) == 1 {
					close(entered)
					select {
					case <-resume:
					case <-t.Context().Done():
					}
				}
				return l.Apply(ctx, p)
			},
		}
		s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxMemory: 2 << 20}}, node, nil)
		// The body has 8 KB, and counts for most of the budget.
		wide := `{"then":[` + strings.Repeat(`{"op":"delete","key":"k"},`, 300) + `{"op":"delete","key":"k"}]}`
		first := apitest.Raw(t, s,
			fmt.Sprintf("POST /txn HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(wide), wide))
		<-entered
		s.Post("/txn", wide).Want(429)
		s.Post("/txn", `{"then":[{"op":"delete","key":"a"},{"op":"delete","key":"b"}]}`).Want(200)
		close(resume)
		_ = readStatus(first)
		s.Post("/txn", wide).Want(200)
	})
}

// headerFields returns n short lines of a header.
func headerFields(n int) string { return strings.Repeat("A: b\r\n", n) }

func TestAHeaderHasAtMost500Fields(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		const withHost = "GET /health/live HTTP/1.1\r\nHost: localhost\r\n"
		require.Equal(t, 200, readStatus(apitest.Raw(t, s, withHost+headerFields(499)+"\r\n")))
		require.Equal(t, 431, readStatus(apitest.Raw(t, s, withHost+headerFields(500)+"\r\n")))
	})
}

func TestLargeHeadersShareABudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 128 << 10}})
		index := s.Put("/kv/k", "v").Want(200).Index()
		blocking := fmt.Sprintf("GET /kv/k?index=%d HTTP/1.1\r\nHost: localhost\r\n%s\r\n", index, headerFields(490))
		first := apitest.Raw(t, s, blocking)
		testkit.Until(t, "the read to block", func() bool { return apitest.Metric(t, s, "konsul_http_waiting") == 1 })
		require.Equal(t, 429, readStatus(apitest.Raw(t, s, blocking)))

		// The server does not wait for the body of such a request.
		unfinished := apitest.Raw(t, s,
			"PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n"+headerFields(490)+"\r\n")
		answer, err := io.ReadAll(unfinished)
		require.NoError(t, err)
		require.Contains(t, string(answer), "Connection: close")
		require.Contains(t, string(answer), "overloaded")

		s.Put("/kv/k", strings.Repeat("v", 100<<10)).Want(200)
		require.Equal(t, 200, readStatus(first))
	})
}

func TestTheFieldsOfAnUnfinishedHeaderCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{})
		apitest.Raw(t, s, "GET / HTTP/1.1\r\n"+headerFields(490))
		testkit.Until(t, "the reservation", func() bool {
			return apitest.Metric(t, s, "konsul_http_memory_bytes") > 64<<10
		})
	})
}

// serving returns a frontend with the one route GET /test/it.
func serving(serve func(*service.Service, *api.Request) error) []apitest.Frontend {
	return []apitest.Frontend{func(svc *service.Service) api.Frontend {
		sf := echo(svc)
		sf.Prefix, sf.Routes = "/test", []api.Route{{
			Method: http.MethodGet, Pattern: "/it", Permission: permission.OnEach(acl.Read, acl.Keys),
			Serve: func(r *api.Request) error { return serve(svc, r) },
		}}
		return sf
	}}
}

func TestSlowWorkDoesNotHoldTheWorkerSlotOfABlockingQuery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var working atomic.Int32
		s := greedy(t, apitest.Config{Frontends: serving(func(svc *service.Service, r *api.Request) error {
			q := registry.Query{ReadOptions: service.ReadOptions{Wait: 1}, Scope: registrystate.Scope{Service: "web"}}
			return r.Respond(svc.Registry.Reader, q, nil, func(*registry.View) error {
				return r.Detach(func() error {
					working.Add(1)
					<-r.Context().Done()
					return apierror.ErrClientGone
				})
			})
		})})
		queries := runtime.GOMAXPROCS(0) + 1 // more than there are worker slots
		for range queries {
			apitest.Raw(t, s, "GET /test/it HTTP/1.1\r\nHost: localhost\r\n\r\n")
		}
		testkit.Until(t, "all queries to work", func() bool { return int(working.Load()) == queries })
	})
}

func TestAScanEndsWhenItsClientHasLeft(t *testing.T) {
	t.Parallel()
	visited := make(chan int, 1)
	s := greedy(t, apitest.Config{Frontends: serving(func(svc *service.Service, r *api.Request) error {
		ctx, leave := context.WithCancel(r.Context())
		defer leave()
		n := 0
		_, err := svc.KV.List(ctx, r.Caller(), service.ReadOptions{},
			kv.ListOptions{Values: true}, func([]byte, *record.KV) error {
				n++
				leave()
				return nil
			})
		visited <- n
		return err
	})})
	for _, key := range []string{"a", "b", "c"} { // a list scans 64 KiB before it visits
		s.Put("/kv/"+key, strings.Repeat("v", 64<<10)).Want(200)
	}
	require.Equal(t, 503, s.Get("/test/it").Status)
	require.Equal(t, 1, <-visited)
}

func TestAnnouncedTrailersCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := greedy(t, apitest.Config{HTTP: api.Config{MaxMemory: 128 << 10}})
		names := []string{}
		for i := range 490 {
			names = append(names, fmt.Sprint(i))
		}
		put := "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nTrailer: " +
			strings.Join(names, ",") + "\r\n\r\n"
		apitest.Raw(t, s, put)
		require.Equal(t, 429, readStatus(apitest.Raw(t, s, put+"0\r\n\r\n")))
	})
}
