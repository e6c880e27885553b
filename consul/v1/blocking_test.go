package v1_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// indexOf returns the index for the next blocking query.
func indexOf(t *testing.T, a *apitest.Response) uint64 {
	t.Helper()
	if text := a.Header.Get("X-Consul-Index"); text != "" {
		index, err := strconv.ParseUint(text, 10, 64)
		require.NoError(t, err)
		return index
	}
	return a.Index()
}

// A blocking query of the registry returns after a change if and only if its response differs.
func TestBlockingQueriesReturnOnlyForAnotherResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveFrontends(t, service.Config{ACL: true}, apitest.NewLocal(t), nil)
		root, web := frontendtest.WebTokens(s.Server)
		const uuid = "11111111-2222-3333-4444-555555555555"
		targets := []string{
			"/services?", "/services?detail&", "/services?healthy&", "/services/web?", "/services/web?tag=b&",
			"/services/web/checks?",
			"/v1/catalog/services?", "/v1/catalog/services?node-meta=rack:1&", "/v1/catalog/nodes?",
			"/v1/catalog/node/h1?", "/v1/catalog/node/h2?",
			"/v1/catalog/service/web?", "/v1/health/service/web?passing&",
			"/v1/health/service/WEB?filter=Service.Port==2&", "/v1/health/service/db?",
			"/v1/health/checks/web?", "/v1/health/node/h1?", "/v1/health/state/critical?", "/v1/health/state/any?",
			"/v1/agent/services?",
			"/services/web?tag=a;b&", "/v1/catalog/node/" + uuid + "?",
		}
		for _, change := range [][2]string{
			{
				"/v1/catalog/register",
				`{"Node":"h1","Address":"10.0.0.1","Service":{"Service":"web","Port":1,"Tags":["a"]}}`,
			},
			{"/v1/catalog/register", `{"Node":"h2","Address":"10.0.0.2","Check":{"Name":"ping","Status":"passing"}}`},
			{"/v1/catalog/register", `{"Node":"h2","Address":"10.0.0.2","Service":{"Service":"db"}}`},
			{"/v1/catalog/register", `{"Node":"h2","Address":"10.0.0.2","Check":{"Name":"ping","Status":"critical"}}`},
			{"/v1/catalog/register", `{"Node":"h1","Address":"10.0.0.1","Service":{"Service":"db","Tags":["x"]}}`},
			{"/v1/catalog/register", `{"Node":"h1","Address":"10.0.0.1","Check":{"Name":"disk","Status":"critical"}}`},
			{
				"/v1/catalog/register",
				`{"Node":"h1","Address":"10.0.0.1","Check":{"Name":"disk","Status":"critical","Output":"full"}}`,
			},
			{"/v1/catalog/register", `{"Node":"h1","Address":"10.0.0.3","NodeMeta":{"rack":"1"}}`},
			{
				"/v1/agent/service/register",
				`{"Name":"web","ID":"w2","Address":"h","Port":2,"Tags":["b"],"Check":{"TTL":"1h"}}`,
			},
			{"/v1/agent/check/pass/service:w2", ""},
			{"/v1/agent/check/pass/service:w2", ""},
			{"/kv/key", "value"},
			{"/v1/catalog/deregister", `{"Node":"h2"}`},
			{"/v1/catalog/deregister", `{"Node":"h1","ServiceID":"db"}`},
			{"/v1/catalog/deregister", `{"Node":"h1"}`},
			{"/v1/agent/service/deregister/w2", ""},
			{"/v1/catalog/register", `{"Node":"h4","Address":"10.0.0.4","ID":"` + uuid + `"}`},
			{
				"/v1/txn",
				`[{"Node":{"Verb":"delete","Node":{"Node":"h4"}}},` +
					`{"Node":{"Verb":"set","Node":{"Node":"h3","Address":"10.0.0.4","ID":"` + uuid + `"}}}]`,
			},
			{"/v1/catalog/deregister", `{"Node":"h3"}`},
		} {
			var queries sync.WaitGroup
			for _, header := range [][]string{root, web[0]} {
				for _, target := range targets {
					before := s.Get(target, header...)
					if before.Status == http.StatusForbidden {
						continue
					}
					blocking := fmt.Sprintf("%sindex=%d&wait=10s", target, indexOf(t, before))
					queries.Go(func() {
						begin := time.Now()
						got := s.Get(blocking, header...)
						returned, now := time.Since(begin) < 10*time.Second, s.Get(target, header...)
						assert.Equal(t, string(now.Body), string(got.Body), "%s after %s", target, change)
						assert.Equal(t, !bytes.Equal(before.Body, now.Body), returned, "%s after %s", target, change)
					})
				}
			}
			synctest.Wait()
			s.Put(change[0], change[1], root...).Want(200)
			queries.Wait()
		}
	})
}

// The index of a response shows no change of another service, nor of a hidden one.
func TestTheIndexOfTheRegistryOmitsOtherChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveFrontends(t, service.Config{ACL: true}, apitest.NewLocal(t), nil)
		root, web := frontendtest.WebTokens(s.Server)
		register := func(name string) { s.Put("/v1/agent/service/register", `{"Name":"`+name+`"}`, root...).Want(200) }
		register("web")
		reads := func() []uint64 {
			return []uint64{
				indexOf(t, s.Get("/v1/health/service/web", root...)),
				indexOf(t, s.Get("/v1/health/service/none", root...)),
				indexOf(t, s.Get("/v1/catalog/services", web[0]...)),
				indexOf(t, s.Get("/v1/health/state/any", web[0]...)),
			}
		}
		before := reads()
		register("db")
		register("cache")
		s.Put("/v1/agent/service/deregister/db", "", root...).Want(200)
		require.Equal(t, before, reads())
		s.Put("/v1/agent/service/deregister/web", "", root...).Want(200)
		for i, index := range reads() {
			require.Equal(t, i != 1, index > before[i], "read %d", i)
		}
	})
}

// A client that got the index of another node with an older response would miss the changes in
// between.
func TestALaggingNodeReturnsNoIndexThatItHasNotReached(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		leader := func(context.Context) (uint64, error) { return 100, nil }
		s := serveFrontends(t, service.Config{}, &apitest.Node{Node: l, ReadIndexFunc: leader}, nil)
		for _, target := range []string{"/v1/health/service/web", "/v1/session/list", "/v1/kv/key"} {
			assert.LessOrEqual(t, indexOf(t, s.Get(target+"?stale&index=100&wait=1s")), l.Published(), target)
		}
	})
}

// Consul's clients ignore a response that has their own index.
func TestAnIndexOfAnotherClusterIsNotReturned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := startMember(t, service.Config{})
		s.PutAll([]string{`/v1/kv/app/a new`, `/v1/agent/service/register {"Name":"web"}`, `/v1/session/create {}`})
		reached := s.Put("/kv/other", "").Index()
		s.Put("/kv/other", "").Want(200)
		for _, target := range []string{
			"/v1/kv/app/a?", "/v1/kv/app/?recurse&", "/v1/health/service/web?", "/v1/catalog/services?",
			"/v1/catalog/nodes?", "/v1/session/list?",
		} {
			want := s.Get(target).Want(200)
			for foreign, waits := range map[uint64]bool{reached: true, reached + 100: false} {
				begin := time.Now()
				got := s.Get(fmt.Sprintf("%sindex=%d&wait=1m", target, foreign))
				assert.Equal(t, waits, time.Since(begin) >= time.Minute, target)
				assert.Equal(t, string(want.Body), string(got.Body), target)
				assert.Equal(t, indexOf(t, want), indexOf(t, got), target)
				assert.NotEqual(t, foreign, indexOf(t, got), target)
			}
		}
	})
}

// A request sorts the instances of a node only if it may read few. The order is the same.
func TestTheServicesOfALargeNode(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := serveFrontends(t, service.Config{ACL: true}, l, nil)
	l.Apply0(&record.Node{Id: "host", Name: "host", Address: "10.0.0.1"}, command.Type_TYPE_NODE_SET)
	want := map[string][]string{}
	for i := 0; i < 1100; {
		b := new(command.Batch)
		for end := i + 50; i < end; i++ {
			name, id := fmt.Sprint("s", i%2), fmt.Sprint(i)
			b.Parts = append(b.Parts, &command.Part{
				ServiceSet: &record.Service{Name: name, Id: id, Node: "host", Address: "h"},
			})
			want[name], want[""] = append(want[name], id), append(want[""], id)
		}
		l.Apply0(b, command.Type_TYPE_BATCH)
	}
	for readable, ids := range want {
		secret, _ := l.Token(t, `{"services":{"`+readable+`":"read"},"checks":"read"}`, 0)
		var got []string
		node := s.Get("/v1/catalog/node-services/host", "X-Consul-Token", secret).Want(200).Object()
		for _, in := range node["Services"].([]any) {
			got = append(got, in.(map[string]any)["ID"].(string))
		}
		slices.Sort(ids)
		require.Equal(t, ids, got)
	}
}

func TestASelectionOfServicesDoesNotListTheTagsOfOthers(t *testing.T) {
	l := apitest.NewLocal(t)
	s := serveFrontends(t, service.Config{}, l, nil)
	allocations := func(tags int) float64 {
		for i := range 20 {
			in := &record.Service{Name: fmt.Sprint("s", i), Id: "a", Address: "h"}
			for tag := range tags {
				in.Tags = append(in.Tags, fmt.Sprint(tag))
			}
			l.Apply0(&command.Batch{Parts: []*command.Part{{ServiceSet: in}}}, command.Type_TYPE_BATCH)
		}
		require.NoError(t, l.DB.History().Wait(t.Context(), l.Published()))
		return testing.AllocsPerRun(3, func() { s.Get("/v1/catalog/services?node-meta=rack:1").Want(200) })
	}
	few := allocations(1)
	require.Less(t, allocations(1000), few+50)
}

// Allocations stand for the work of a request, because they do not depend on the machine's load.
func TestSmallResponsesCostTheSameInALargeRegistry(t *testing.T) {
	l := apitest.NewLocal(t)
	s := serveFrontends(t, service.Config{}, l, nil)
	s.registerConsul("web", `,"Check":{"TTL":"1h"}`)
	size := 0
	grow := func(to int) {
		for ; size < to; size += 20 {
			node := fmt.Sprint("host", size)
			b := &command.Batch{
				Parts: []*command.Part{{NodeSet: &record.Node{Id: node, Name: node, Address: "10.0.0.1"}}},
			}
			for i := size; i < size+20; i++ {
				b.Parts = append(b.Parts, &command.Part{ServiceSet: &record.Service{
					Name:          "big",
					Id:            fmt.Sprint(i),
					Node:          node,
					Address:       fmt.Sprintf("10.1.%d.%d", i/250, i%250),
					DependsOnNode: true,
					Checks: []*record.Check{
						{Id: "c", Kind: record.Check_PASSIVE, Status: record.Status_PASSING},
					},
				}})
			}
			l.Apply0(b, command.Type_TYPE_BATCH)
		}
		// AllocsPerRun would also count the goroutine that records these changes.
		require.NoError(t, l.DB.History().Wait(t.Context(), l.Published()))
	}
	get := func(target string) func() { return func() { s.Get(target).Want(200) } }
	requests := map[string]func(){
		"TTL update":   func() { s.Put("/v1/agent/check/fail/service:web", "").Want(200) },
		"registration": func() { s.registerConsul("web", `,"Check":{"TTL":"1h"}`) },
		"DNS":          func() { resolves(s.strictDNS, "web") },
	}
	for _, target := range []string{
		"/services", "/services/web", "/v1/catalog/services", "/v1/catalog/node/host0", "/v1/health/service/web",
		"/v1/health/state/critical", "/v1/agent/services", "/v1/agent/service/web", "/ui/services",
	} {
		requests[target] = get(target)
	}
	grow(20)
	small := map[string]float64{}
	for name, request := range requests {
		small[name] = testing.AllocsPerRun(3, request)
	}
	grow(2000)
	for name, request := range requests {
		assert.Less(t, testing.AllocsPerRun(3, request), small[name]+100, name)
	}
}
