package v1_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
)

// racing returns a server on which another client's requests come right before and after the first
// transaction.
func racing(t *testing.T, l *apitest.Local, before, after func()) *apitest.Server {
	t.Helper()
	before, after = sync.OnceFunc(before), sync.OnceFunc(after)
	node := &apitest.Node{Node: l, ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
		before()
		defer after()
		return l.Apply(ctx, p)
	}}
	return apitest.Start(t, apitest.Config{Frontends: withV1}, node, nil)
}

func TestConditionsHoldWhenATransactionIsApplied(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	racing(t, l, func() { s.Put("/kv/new", "v") }, func() {}).
		Put("/v1/txn", `[{"KV":{"Verb":"delete-cas","Key":"new","Index":1}}]`).Want(409)
	s.Get("/kv/new").Want(200)

	session := s.Post("/sessions", "").Want(201).String("id")
	s.Put("/kv/lock?acquire="+session, "v").Want(200)
	racing(t, l, func() { s.Put("/kv/lock?release="+session, "") }, func() {}).
		Put("/v1/txn",
			fmt.Sprintf(`[{"KV":{"Verb":"set","Key":"lock"}},`+
				`{"KV":{"Verb":"check-session","Key":"lock","Session":%q}}]`, session)).Want(409)
}

func TestGetTreeReadsAtItsPlaceInTheTransaction(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	const (
		get    = `{"KV":{"Verb":"get-tree","Key":"q/"}}`
		set    = `{"KV":{"Verb":"set","Key":"q/set"}}`
		remove = `{"KV":{"Verb":"delete-tree","Key":"q"}}`
	)
	for ops, entries := range map[string]int{get + "," + remove: 1, set + "," + get: 3} {
		s.Do("DELETE", "/kv?all=true", "").Want(200)
		a := racing(t, l, func() { s.Put("/kv/q/before", "") }, func() { s.Put("/kv/q/after", "") }).Put("/v1/txn",
			"["+ops+"]").Want(200)
		wantInBody(t, a, "q/before")
		if strings.Count(string(a.Body), `"KV"`) != entries {
			t.Errorf("%s: %s", ops, a.Body)
		}
	}
	wantInBody(t, s.Put("/v1/txn", "["+set+","+get+","+remove+"]").Want(400), "before or after")
}

func TestOperationsOnTheCatalogSeeEarlierOnes(t *testing.T) {
	t.Parallel()
	node := func(verb, name string) string {
		return fmt.Sprintf(`{"Node":{"Verb":%q,"Node":{"Node":%q,"Address":"1.1.1.1"}}}`, verb, name)
	}
	service := func(verb, on string) string {
		return fmt.Sprintf(`{"Service":{"Verb":%q,"Node":%q,"Service":{"Service":"web"}}}`, verb, on)
	}
	s, _ := startConsul(t)
	for _, step := range []struct {
		ops       []string
		instances int
	}{
		{[]string{node("set", "a"), node("set", "b"), node("set", "c"), service("set", "a"), service("set", "b")}, 2},
		{[]string{service("set", "c"), node("delete", "c")}, 2},
		{[]string{service("delete", "b"), node("delete", "b")}, 1},
		{[]string{node("delete", "a"), node("set", "a")}, 0},
	} {
		s.Put("/v1/txn", "["+strings.Join(step.ops, ",")+"]").Want(200)
		if got := decode[[]object](t, s, "/v1/catalog/service/web"); len(got) != step.instances {
			t.Errorf("after %s: %v", step.ops, got)
		}
	}
	s.Put("/v1/txn", `[{"Check":{"Verb":"set","Check":{"Node":"a","CheckID":"c","ServiceID":"none"}}}]`).Want(409)
}

func TestATokenDoesNotReachAnotherService(t *testing.T) {
	t.Parallel()
	s, l := startConsulWithTokens(t)
	joinMember(t, l, false)
	as := func(rules string) func(target, body string) *apitest.Response {
		secret, _ := l.Token(t, rules, 0)
		return func(target, body string) *apitest.Response {
			return s.Put(target, body, "Authorization", "Bearer "+secret, "Content-Type", "application/json")
		}
	}
	owner := as(`{"services":{"":"write"},"sessions":"write","checks":"write"}`)
	web := as(`{"services":{"web":"write"},"keys":{"web/":"write"}}`)
	owner("/v1/agent/service/register", `{"Name":"db","Check":{"CheckID":"service:db:c","TTL":"1h"}}`).Want(200)

	const takeCheck = `{"Name":"web","Check":{"CheckID":"service:db:c","TTL":"1h"}}`
	for _, body := range []string{takeCheck, `{"Name":"web","ID":"db"}`} {
		if a := web("/v1/agent/service/register", body).Want(403); strings.Contains(string(a.Body), `"db"`) {
			t.Errorf("the refusal names a service that the token may not see: %s", a.Body)
		}
	}
	// the same ids
	web("/services/web",
		`{"id":"db","address":"a","port":1,"checks":[{"id":"c","ttl":"1h","status":"critical"}]}`).Want(200)
	owner("/v1/agent/check/pass/service:db:c", "").Want(200)
	owner("/v1/session/create", `{"ServiceChecks":[{"ID":"service:db:c"}]}`).Want(200)
	web("/v1/agent/check/fail/service:db:c", "").Want(404)
	web("/v1/agent/check/deregister/service:db:c", "").Want(404)
	web("/v1/agent/service/deregister/db", "").Want(404)

	const same = `{"Node":"one","SkipNodeUpdate":true,"Service":{"Service":"db"}}`
	owner("/v1/catalog/register", same).Want(200)
	web("/v1/catalog/register", same).Want(403)
	web("/v1/txn", `[{"KV":{"Verb":"check-not-exists","Key":"db/password"}}]`).Want(403)

	owner("/v1/agent/service/register", takeCheck).Want(200) // moves the check, as in Consul
	web("/v1/agent/check/pass/service:db:c", "").Want(200)
}

func TestHostileRegistrations(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	s.Put("/v1/agent/service/register", `{"Name":"web","a\"b":1,"Service\":\"db\",\"ID":"db"}`).Want(400)
	s.Put("/v1/agent/service/register", `{"Name":"web","a\"b":0,"Service\":\"db\",\"ID":""}`).Want(200)
	got := decode[map[string]object](t, s, "/v1/agent/services")["web"]
	if got["Service"] != "web" || got[`a"b`] != nil {
		t.Errorf("%v", got)
	}
	deep := strings.Repeat("[", 100) + strings.Repeat("]", 100)
	wantInBody(t, s.Put("/v1/agent/service/register", `{"Name":"web","Config":{"a":`+deep+`}}`).Want(400), "nested")
	s.Put("/v1/catalog/register", `{"Node":"a","Address":"a","Checks":[null]}`).Want(400)
}

func TestFiltersAreBounded(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	for filter, status := range map[string]int{
		`any ServiceTags as a { a matches "^v[0-9]{1,3}$" }`:                                        200,
		`not (any ServiceTags as a { all ServiceTags as b { a == b } })`:                            400,
		`any ServiceTags as a { all ServiceTags as b { a == b } }`:                                  400,
		`Node == a or Node matches "` + strings.Repeat("a{1000}", 20) + `"`:                         400,
		`Node == "` + strings.Repeat("a", 20_000) + `"`:                                             400,
		`Node matches "(?i)` + strings.Repeat("[B-\U0001e942]", 9) + `"`:                            400,
		`Node matches "` + strings.Repeat("((", 7) + "a" + strings.Repeat("){0}){1000}", 7) + `"`:   400,
		"Node matches `" + strings.Repeat(`\pL`, 9) + "`":                                           400,
		`Node matches "^(` + strings.Repeat("some-service-[0-9]|", 100) + `web)$"`:                  200,
		`((Node == a or Node == b) and not (v1 in ServiceTags or ServiceMeta.a == b)) or Node == c`: 200,
		strings.Repeat(`Node == "some-node" or `, 100) + `Node == a`:                                200,
	} {
		s.Get("/v1/catalog/service/web?filter=" + url.QueryEscape(filter)).Want(status)
	}
	wantInBody(t, s.Get("/v1/catalog/services?filter="+strings.Repeat("(", 8000)).Want(400), "too complex")
}

func TestTheTestOfAnElementIsBounded(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	s.Put("/v1/agent/service/register", fmt.Sprintf(`{"Name":"web","Tags":[%s"b"],"Meta":{"m":%q}}`,
		strings.Repeat(`"a",`, 1000), strings.Repeat("a", 1000))).Want(200)
	target := func(filter string) string { return "/v1/catalog/service/web?filter=" + url.QueryEscape(filter) }
	long := `ServiceMeta.m matches "` + strings.Repeat("b", 1000) + `"`
	// Without the bound, both filters would match the last tag.
	require.JSONEq(t, "[]", string(s.Get(target(`any ServiceTags as t { `+long+` or t==b }`)).Want(200).Body))
	require.JSONEq(t, "[]",
		string(s.Get(target(`any ServiceTags as t { `+strings.Repeat("Ports==1 or ", 70)+`t==b }`)).Want(200).Body))
	wantInBody(t, s.Get(target(`any ServiceTags as t { t == b }`)).Want(200), `"ServiceName":"web"`)
	for _, blocking := range []string{"", "&index=1"} { // one match is costly, but allowed
		wantInBody(t, s.Get(target("not "+long)+blocking).Want(200), `"ServiceName":"web"`)
	}
}

func TestWaitingFiltersShareABudget(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	joinMember(t, l, false)
	s := apitest.Start(t, apitest.Config{HTTP: api.Config{MaxMemory: 1 << 20}, Frontends: withV1}, l, nil)
	large := "/v1/catalog/service/web?filter=" + url.QueryEscape(`Node matches "a{1000}b{1000}c{1000}"`)
	blocking := fmt.Sprint(large, "&index=", s.Put("/kv/k", "").Want(200).Index())
	statuses := make(chan int, 2)
	for range cap(statuses) { // the budget has room for one
		req := s.Request("GET", blocking, nil).WithContext(t.Context())
		go func() {
			if resp, err := s.HTTP.Client().Do(req); err == nil {
				_ = resp.Body.Close()
				statuses <- resp.StatusCode
			}
		}()
	}
	select {
	case status := <-statuses:
		require.Equal(t, 429, status)
	case <-testkit.Context(t).Done():
		t.Fatal("both queries wait")
	}
	s.Get("/v1/catalog/service/web?filter=" + url.QueryEscape(`Node matches "^web-[0-9]+$"`)).Want(200)
}

func TestAHiddenCheckOfTheNodeCounts(t *testing.T) {
	t.Parallel()
	s, l := startConsulWithTokens(t)
	joinMember(t, l, false)
	admin, _ := l.Token(t, `{"checks":"write"}`, 0)
	web, _ := l.Token(t, `{"services":{"web":"write"}}`, 0)
	s.Put("/v1/agent/service/register", `{"Name":"web","Tags":[""],"Check":{}}`, "X-Consul-Token", web).Want(200)
	const critical = "/v1/health/service/web?filter=Checks.Status==critical"
	if a := s.Get(critical, "X-Consul-Token", web).Want(200); strings.Contains(string(a.Body), "web") {
		t.Errorf("%s", a.Body)
	}
	s.Put("/v1/agent/maintenance?enable=true", "", "X-Consul-Token", admin).Want(200)
	wantInBody(t, s.Get(critical, "X-Consul-Token", web), `"CheckID":"konsul:node-check"`)
}

func TestAnInstanceBreaksNoFilter(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	for _, body := range []string{
		`{"Name":"db","Tags":["a"],"TaggedAddresses":{"lan":{"Port":80}},` +
			`"Proxy":{"Mode":"direct","Config":{"a":"b","c":["d"]},"Upstreams":[{"DestinationName":"x"}]}}`,
		`{"Name":"plain"}`, `{"Name":"odd","Proxy":{"Config":{"a":{},"c":[null]}}}`,
	} {
		s.Put("/v1/agent/service/register", body).Want(200)
	}
	for _, filter := range []string{
		`Proxy.Mode == direct`, `TaggedAddresses.lan.Port == 80`, `Tags.0 == a`, `Proxy.Config.a == b`,
		`d in Proxy.Config.c`,
		`any Proxy.Upstreams as u { u.DestinationName == x }`, `Locality.Zone == a or Service == db`,
	} {
		got := decode[map[string]object](t, s, "/v1/agent/services?filter="+url.QueryEscape(filter))
		if len(got) != 1 || got["db"] == nil {
			t.Errorf("%s: %v", filter, got)
		}
	}
}
