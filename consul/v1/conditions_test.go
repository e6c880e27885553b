package v1_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// startWithRecords serves all frontends, the key a, and on node n a passing and a critical
// instance of web.
func startWithRecords(t *testing.T) (*apitest.Server, *apitest.Local) {
	t.Helper()
	l := apitest.NewLocal(t)
	console := func(svc *service.Service) api.Frontend { return ui.New(svc).Frontend() }
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{frontendV1, console}}, l, nil)
	joinMember(t, l, false)
	s.Put("/v1/kv/a", "old").Want(200)
	for _, status := range []string{"passing", "critical"} {
		s.Put("/v1/catalog/register", fmt.Sprintf(`{"Node":"n","Address":"h","NodeMeta":{"rack":"r1"},
			"Service":{"Service":"web","ID":"is-%[1]s","Tags":["is-%[1]s"]},
			"Check":{"Name":%[1]q,"ServiceID":"is-%[1]s","Status":%[1]q}}`, status)).Want(200)
	}
	return s, l
}

// wantRefused sends requests of the form "METHOD TARGET [BODY]". Each must get 400 with a text, and
// write nothing.
func wantRefused(t *testing.T, s *apitest.Server, l *apitest.Local, text string, requests ...string) {
	t.Helper()
	for _, request := range requests {
		before := l.Published()
		method, rest, _ := strings.Cut(request, " ")
		target, body, _ := strings.Cut(rest, " ")
		a := s.Do(method, target, body)
		assert.Equal(t, 400, a.Status, request)
		assert.Contains(t, string(a.Body), text, request)
		assert.Equal(t, before, l.Published(), request)
	}
}

func TestAWriteWithAConditionalHeaderIsRefused(t *testing.T) {
	t.Parallel()
	s, l := startWithRecords(t)
	before := l.Published()
	const date = "Sun, 01 Mar 2020 09:00:00 GMT"
	for header, value := range map[string]string{
		"If-None-Match": "*", "If-Match": `"1"`, "If-Unmodified-Since": date, "Content-Range": "bytes 1-3/9",
	} {
		for _, request := range []string{
			"PUT /kv/a", "POST /kv/a", "DELETE /kv/a", "POST /bulk", "DELETE /services/web?all",
			"PUT /v1/kv/a", "DELETE /v1/kv/a", "POST /ui/keys/delete?key=a",
		} {
			method, target, _ := strings.Cut(request, " ")
			a := s.Do(method, target, "", header, value)
			assert.Equal(t, 400, a.Status, request)
			wantInBody(t, a, header)
		}
		for _, target := range []string{"/kv/a", "/v1/kv/a", "/ui/keys"} {
			s.Get(target, header, value, "If-Modified-Since", date).Want(200)
		}
	}
	require.Equal(t, before, l.Published())
}

func TestAHostAgentForwardsNoConditionalWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _ := startUpstreams(t, service.Config{})
		agent := agentOf(t, s)
		agent.Put("/kv/a", "v", "If-Match", "*", "Connection", "If-Match").Want(400, "bad_request")
		agent.Put("/v1/kv/a?cas=1;flags=1", "v").Want(400)
		agent.Get("/kv/a", "If-None-Match", `"1"`).Want(404)
	})
}

func TestNoParameterThatRestrictsARequestIsDropped(t *testing.T) {
	t.Parallel()
	s, l := startWithRecords(t)
	wantRefused(t, s, l, "%3B",
		"PUT /v1/kv/a?cas=0;flags=1 new", "DELETE /v1/kv/a?cas=1%", "GET /v1/health/service/web?tag=5%",
		"GET /ui/keys?prefix=a;b", "GET /ui/keys/key?key=a&at=1%")
	wantRefused(t, s, l, "several values",
		"PUT /v1/kv/a?cas=2&cas=0 new", "PUT /v1/kv/a?acquire=x&acquire=y", "GET /v1/kv/a?dc=dc1&dc=dc2",
		"GET /v1/kv/a?ns=&ns=shop", "GET /v1/catalog/nodes?filter=&filter=Node==x",
		"PUT /v1/event/fire/e?service=web&tag=a&tag=b")
	wantRefused(t, s, l, "does not evaluate it",
		"DELETE /v1/kv/a?release=x", "DELETE /v1/kv/?recurse&filter=Key==b", "DELETE /v1/kv/?recurse&dry_run",
		"DELETE /v1/kv/?recurse&prefix=b", "DELETE /v1/kv/?recurse&separator=/", "PUT /v1/kv/a?CAS=0 new",
		`PUT /v1/catalog/deregister?cas=1 {"Node":"n"}`, "PUT /v1/event/fire/e?node-meta=rack:r2",
		"GET /v1/kv/?keys&filter=Key==b", "GET /v1/session/list?filter=Name==x", "GET /v1/agent/services?tag=x",
		"GET /v1/health/state/any?passing", "GET /v1/health/service/web?healthy=true")
	s.Get("/v1/kv/a?dc=dc1&datacenter=dc2").Want(500)

	for _, target := range []string{
		"/v1/kv/a?dc=dc1&dc=dc1&node-meta=rack:r1&unknown=1&unknown=2", "/v1/status/peers?filter=Node==x",
		"/v1/session/list?filter=&tag=&passing=false", "/v1/kv/a?stale=false&consistent",
	} {
		s.Get(target).Want(200)
	}
	s.Put("/v1/catalog/register?node-meta=rack:r1", `{"Node":"other","Address":"h"}`).Want(200)
	s.Put("/v1/kv/a/b", "v").Want(200)
	s.Delete("/v1/kv/a?recurse=false").Want(200)
	ask(t, s, "GET", "/v1/kv/?keys", "", 200, `["a/b"]`)
}

func TestEveryListOfInstancesAndNodesSelects(t *testing.T) {
	t.Parallel()
	s, _ := startWithRecords(t)
	for _, list := range []string{"catalog/services", "catalog/service/web", "health/checks/web"} {
		body := string(s.Get("/v1/" + list + "?passing").Want(200).Body)
		assert.Contains(t, body, "is-passing", list)
		assert.NotContains(t, body, "is-critical", list)
	}
	for _, list := range []string{"catalog/node/n", "catalog/node-services/n", "health/node/n"} {
		assert.Contains(t, string(s.Get("/v1/"+list+"?node-meta=rack:r1").Want(200).Body), "is-passing", list)
		assert.NotContains(t, string(s.Get("/v1/"+list+"?node-meta=rack:r2").Want(200).Body), "is-passing", list)
	}
}

func TestNoCheckOrConditionInABodyIsDropped(t *testing.T) {
	t.Parallel()
	s, l := startWithRecords(t)
	const (
		register = `PUT /v1/agent/service/register {"Name":"db",`
		catalog  = `PUT /v1/catalog/register {"Node":"n","Address":"h",`
		guard    = `{"Verb":"check-not-exists","Key":"a"}`
	)
	wantRefused(t, s, l, "unknown field",
		register+`"HealthCheck":{"TTL":"1s"}}`, register+`"TTL":"1s"}`, register+`"Checks":[{"Ping":"h"}]}`,
		`PUT /v1/agent/check/register {"Name":"c","TTL":"1s","Service":"db"}`,
		catalog+`"Service":{"Service":"db"},"Chekcs":[{"Name":"c"}]}`,
		`PUT /v1/catalog/deregister {"Node":"n","Service":"web"}`,
		`PUT /v1/txn [{"Node":{"Verb":"delete","Node":{"Node":"n","Index":1}}}]`,
		`PUT /v1/txn [{"KV":{"Verb":"set","Key":"a","CAS":0}}]`)
	wantRefused(t, s, l, "two values",
		register+`"Check":{"TTL":"1s"},"Check":{"TTL":"2s"}}`, register+`"Check":{"TTL":"1s"},"check":{"TTL":"2s"}}`)
	wantRefused(t, s, l, "duplicate", `PUT /v1/txn [{"KV":`+guard+`,"kv":{"Verb":"set"}}]`)
	wantRefused(t, s, l, "one of KV",
		`PUT /v1/txn [{"KV":{"Verb":"set","Key":"a"},"Node":{"Verb":"get","Node":{"Node":"missing"}}}]`)
	wantRefused(t, s, l, "cannot be combined",
		register+`"Check":{"HTTP":"http://127.0.0.1:1","TCP":"127.0.0.1:1","Interval":"1h"}}`)
	wantRefused(t, s, l, "runs no checks",
		catalog+`"Service":{"Service":"db","Check":{"TTL":"1s"}}}`,
		`PUT /v1/txn [{"Service":{"Verb":"set","Node":"n","Service":{"Service":"db","Checks":[{"TTL":"1s"}]}}}]`)

	s.Put("/v1/agent/service/register", `{"Name":"db","name":"db","Future":null,"Token":"t","Meta":{"a":"1","A":"2"},
		"check":{"TTL":"1h","output_max_size":9},"Check":null}`).Want(200)
	wantInBody(t, s.Get("/v1/agent/checks"), "service:db")
}

func TestATransactionNeedsItsConditionsOnTheRegistry(t *testing.T) {
	t.Parallel()
	const write = `,{"KV":{"Verb":"set","Key":"a"}}]`
	for name, op := range map[string]string{
		"get":        `{"Service":{"Verb":"get","Node":"n","Service":{"ID":"web"}}}`,
		"cas":        `{"Service":{"Verb":"cas","Node":"n","Service":{"Service":"web","ModifyIndex":$INDEX}}}`,
		"delete-cas": `{"Service":{"Verb":"delete-cas","Node":"n","Service":{"ID":"web","ModifyIndex":$INDEX}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			l := apitest.NewLocal(t)
			node := &apitest.Node{Node: l}
			var once sync.Once
			node.ApplyFunc = func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
				if l.LatestRegistry().Service("web").Instances > 0 { // it leaves between the plan and the entry
					once.Do(func() { l.Apply0(&command.ServiceDelete{Name: "web"}, command.Type_TYPE_SERVICE_DELETE) })
				}
				return l.Apply(ctx, p)
			}
			s := apitest.Start(t, apitest.Config{Frontends: withV1}, node, nil)
			s.Put("/v1/catalog/register", `{"Node":"n","Address":"h","Service":{"Service":"web"}}`).Want(200)
			s.Put("/v1/txn", "["+strings.ReplaceAll(op, "$INDEX", fmt.Sprint(l.Published()))+write).Want(409)
			s.Get("/v1/kv/a").Want(404)
		})
	}
}

func TestAnAddressThatDNSCannotServeIsRefused(t *testing.T) {
	t.Parallel()
	s, l := startWithRecords(t)
	const tagged = `"TaggedAddresses":{"lan_ipv4":{"Address":%q}}`
	for _, address := range []string{"10.0.0.7 ", "10.0.0.7\r", "10.0.0.7:80", "http://h", "[::1]", "10.0.0.256"} {
		for _, request := range []string{
			`PUT /services/db {"address":%q,"port":1}`,
			`POST /import {"services":{"db":{"address":%q,"port":1}}}`,
			`POST /import {"nodes":{"m":{"address":%q}}}`,
			`POST /import {"nodes":{"m":{"address":"h","addresses":{"lan_ipv6":%q}}}}`,
			`PUT /v1/agent/service/register {"Name":"db","Address":%q}`,
			`PUT /v1/agent/service/register {"Name":"db",` + tagged + `}`,
			`PUT /v1/catalog/register {"Node":"m","Address":%q}`,
			`PUT /v1/catalog/register {"Node":"m","Address":%q,"SkipNodeUpdate":true}`,
			`PUT /v1/catalog/register {"Node":"m","Address":"h","TaggedAddresses":{"lan_ipv4":%q}}`,
			`PUT /v1/catalog/register {"Node":"m","Address":"h","Service":{"Service":"db","Address":%q}}`,
			`PUT /v1/txn [{"Node":{"Verb":"set","Node":{"Node":"m","Address":%q}}}]`,
			`PUT /v1/txn [{"Service":{"Verb":"set","Node":"n","Service":{"Service":"db",` + tagged + `}}}]`,
		} {
			wantRefused(t, s, l, "neither an IP address nor a host name", fmt.Sprintf(request, address))
		}
	}
	for _, address := range []string{"fe80::1%eth0", "_a.example.", "012345678901"} {
		s.Put("/v1/agent/service/register",
			`{"Name":"db","Address":"`+address+`","TaggedAddresses":{"http":{"Address":"http://h:1"}}}`).Want(200)
	}
}

func TestAStoredInstanceWithSuchAnAddressStillWorks(t *testing.T) {
	t.Parallel()
	s, l := startWithRecords(t)
	stored := &record.Service{Name: "db", Id: "db", Node: apitest.LocalID, Address: "10.0.0.7:80", Ttl: 1e12}
	require.NoError(t, command.Validate(command.Type_TYPE_SERVICE_SET, stored), "a leader and a restore accept it")
	l.Apply0(stored, command.Type_TYPE_SERVICE_SET)
	s.Put("/services/db/heartbeat", "").Want(200)
	s.Put("/v1/agent/check/register", `{"Name":"c","ServiceID":"db","TTL":"1h"}`).Want(200)
	s.Put("/v1/agent/check/pass/c", "").Want(200)
	s.Put("/v1/agent/service/maintenance/db?enable=true", "").Want(200)
	s.Delete("/services/db").Want(200)
}
