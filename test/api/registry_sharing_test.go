package api_test

import (
	"bytes"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// startWithWebTokens serves a frontend on a node with the tokens of frontendtest.WebTokens.
func startWithWebTokens(t *testing.T, frontend apitest.Frontend) (s *apitest.Server, root []string, web [2][]string) {
	t.Helper()
	cfg := apitest.Config{Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{frontend}}
	s = apitest.Start(t, cfg, apitest.NewLocal(t), nil)
	root, web = frontendtest.WebTokens(s)
	return s, root, web
}

// Blocking queries with the same permissions share one encoding, and no others do.
func TestEqualBlockingQueriesShareTheirResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var encodings, padding atomic.Int64
		var reader *registry.Reader
		list := func(r *api.Request) error {
			after, _ := r.Query.Number("index")
			q := registry.ListQuery(service.ReadOptions{After: after, Wait: time.Minute}, registry.Selection{}, false)
			return r.Respond(reader, q, nil, func(v *registry.View) error {
				encodings.Add(1)
				for in := range v.All() {
					r.Out = append(r.Out, in.Name+" "...)
				}
				for range padding.Load() >> 20 {
					r.Out = append(r.Out, make([]byte, 1<<20)...)
					if err := r.Push(); err != nil {
						return err
					}
				}
				return nil
			})
		}
		s, root, web := startWithWebTokens(t, func(svc *service.Service) api.Frontend {
			reader = svc.Registry.Reader
			test := native.Frontend(svc, native.Config{}) // for its tokens and errors
			test.Prefix, test.StrictQuery = "/test", true
			test.Routes = []api.Route{
				{Method: http.MethodGet, Pattern: "/list", Serve: list, Permission: permission.AnyToken},
			}
			return test
		})
		herd := func(size int, id, forRoot, forWeb string) int64 {
			index := s.Get("/services", root...).Index()
			var queries sync.WaitGroup
			for i := range size {
				header, want := root, forRoot
				if i%3 > 0 {
					header, want = web[i%3-1], forWeb
				}
				queries.Go(func() {
					body := s.Get(fmt.Sprint("/test/list?index=", index), header...).Body
					assert.Equal(t, want, string(bytes.TrimRight(body, "\x00\n")))
				})
			}
			synctest.Wait()
			encodings.Store(0)
			s.PutJSON("/services/web", `{"address":"h","port":1,"id":"`+id+`"}`, root...).Want(200)
			queries.Wait()
			return encodings.Load()
		}
		s.PutJSON("/services/db", `{"address":"h","port":1}`, root...).Want(200)
		require.EqualValues(t, 2, herd(60, "1", "db web ", "web "))
		padding.Store(16 << 20)
		require.EqualValues(t, 2+3, herd(3, "2", "db web web ", "web web "),
			"each query streams a response that is too large to share")
	})
}

// While a service changes all the time, each query begins in another state.
func TestBlockingQueriesOfDifferentStatesShareTheirResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		encodings, resume := 0, make(chan struct{})
		var reader *registry.Reader
		count := func(r *api.Request) error {
			return r.Respond(reader, registry.InstancesQuery("web", service.ReadOptions{Wait: time.Minute}),
				nil, func(v *registry.View) error {
					encodings++
					<-resume
					r.Out = fmt.Append(r.Out, v.Service("web").Instances)
					return nil
				})
		}
		s, root, _ := startWithWebTokens(t, func(svc *service.Service) api.Frontend {
			reader = svc.Registry.Reader
			test := native.Frontend(svc, native.Config{})
			test.Prefix = "/test"
			test.Routes = []api.Route{
				{Method: http.MethodGet, Pattern: "/count", Serve: count, Permission: permission.AnyToken},
			}
			return test
		})
		var queries sync.WaitGroup
		for i := range 10 {
			s.PutJSON("/services/web", fmt.Sprintf(`{"address":"h","port":1,"id":"%d"}`, i), root...).Want(200)
			want := "10\n"
			if i == 0 {
				want = "1\n"
			}
			queries.Go(func() { assert.Equal(t, want, string(s.Get("/test/count", root...).Body)) })
			synctest.Wait()
		}
		close(resume)
		queries.Wait()
		require.Equal(t, 2, encodings)
	})
}
