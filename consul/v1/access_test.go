package v1_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// documentedNeeds returns what docs/consul.md says that the token of a request to each
// endpoint must allow.
func documentedNeeds(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../../docs/consul.md")
	if err != nil {
		t.Fatal(err)
	}
	needs := map[string]string{}
	tableRow := regexp.MustCompile("(?m)^\\| (`[A-Z]+ /v1/[^|]*) \\| ([^|]*) \\|")
	for _, row := range tableRow.FindAllStringSubmatch(string(text), -1) {
		for endpoint := range strings.SplitSeq(row[1], ", ") {
			needs[strings.Trim(endpoint, "`")] = strings.Trim(row[2], "`")
		}
	}
	return needs
}

// consulRules returns the rules of a token with one level for a resource and another for all
// others.
func consulRules(resource, level, others string) string {
	var all []string
	for _, r := range []string{"keys", "services", "events", "agents", "sessions", "checks", "cluster", "data", "acl"} {
		l, form := others, "%q:%q"
		if strings.Contains(strings.ReplaceAll(resource, "nodes", "checks"), r) {
			l = level
		}
		if slices.Contains([]string{"keys", "services", "events", "agents"}, r) {
			form = `%q:{"":%q}`
		}
		all = append(all, fmt.Sprintf(form, r, l))
	}
	return "{" + strings.Join(all, ",") + "}"
}

// queries are for endpoints that need more without them.
var queries = map[string]string{"GET /v1/kv/{key}": "?keys"}

// TestEveryEndpointNeedsItsToken calls all endpoints without a token, and with unknown, too weak
// and sufficient ones.
func TestEveryEndpointNeedsItsToken(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	frontend := v1.Frontend(service.New(service.Config{}, apitest.NewLocal(t), &apitest.Cluster{}), v1.Config{})
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: withV1}, l, nil)
	needs := documentedNeeds(t)
	for _, e := range frontend.Routes {
		endpoint := e.Method + " " + frontend.Prefix + e.Pattern
		need, ok := needs[endpoint]
		if !ok {
			t.Errorf("%s is not in the table of docs/consul.md, with what it needs", endpoint)
			continue
		}
		delete(needs, endpoint)
		target := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(frontend.Prefix+e.Pattern, "x") + queries[endpoint]
		refused := func(who, secret string, want bool) {
			t.Helper()
			before := l.Published()
			a := s.Do(e.Method, target, "", "X-Consul-Token", secret)
			_, filtered := a.Header["X-Consul-Results-Filtered-By-Acls"]
			if (filtered && !slices.Contains([]string{"[]", "{}", "null", "", `{"Node":null,"Services":[]}`},
				string(a.Body))) || (filtered && who == "an unknown token") || (a.Status == 403 || filtered) != want {
				t.Errorf("%s with %s: %d %s", endpoint, who, a.Status, a.Body)
			}
			if want && l.Published() != before {
				t.Errorf("%s with %s was refused and has written something", endpoint, who)
			}
		}
		if need == "nothing" {
			refused("no token", "", false)
			continue
		}
		refused("no token", "", true)
		refused("an unknown token", "unknown", true)
		resource, level, named := strings.Cut(need, ": ")
		if named {
			weak, _ := l.Token(t, consulRules(resource, frontendtest.LevelBelow[level], "write"), 0)
			refused("a weak token", weak, true)
		}
		right, _ := l.Token(t, consulRules(resource, level, "deny"), 0)
		refused("the right token", right, false)
	}
	for endpoint := range needs {
		t.Errorf("docs/consul.md has %s, which does not exist", endpoint)
	}
}

// A change that the token does not allow is refused before the answer says what exists.
func TestTransactionsRevealNothing(t *testing.T) {
	t.Parallel()
	s, l := startConsulWithTokens(t)
	joinMember(t, l, false)
	secret, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
	for _, op := range []string{
		`{"Node":{"Verb":"set","Node":{"Node":"one","Address":"x"}}}`,
		`{"Node":{"Verb":"cas","Node":{"Node":"none","Address":"x","ModifyIndex":9}}}`,
		`{"Service":{"Verb":"delete-cas","Node":"one","Service":{"ID":"web","ModifyIndex":9}}}`,
		`{"Check":{"Verb":"delete-cas","Check":{"Node":"one","CheckID":"c","ModifyIndex":9}}}`,
	} {
		a := s.Do("PUT", "/v1/txn", "["+op+"]", "X-Consul-Token", secret)
		if a.Status != 403 || !strings.HasPrefix(string(a.Body), "Permission denied") {
			t.Errorf("%s: %d %s", op, a.Status, a.Body)
		}
	}
}

// A write that the token may not make fails, whether or not the token may read its target.
func TestARefusedWriteReportsNoSuccess(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	const check = `/v1/catalog/register {"Node":"one","SkipNodeUpdate":true,"Check":{"CheckID":"c","ServiceID":"db"}}`
	s.PutAll([]string{
		`/v1/agent/service/register {"Name":"private","ID":"db","Check":{"CheckID":"up","TTL":"1h"}}`,
		`/v1/agent/check/register {"Name":"disk","TTL":"1h"}`,
		check,
	}, tokenHeader(t, s, allRules)...)
	blind := tokenHeader(t, s, webRules)
	reader := tokenHeader(t, s, `{"services":{"":"read","web":"write"},"checks":"read"}`)
	before := s.Node.Published()
	for _, c := range []struct {
		blind, reader int
		request       string
	}{
		{403, 403, `/v1/catalog/deregister {"Node":"one","ServiceID":"db"}`},
		{403, 403, `/v1/catalog/deregister {"Node":"one","CheckID":"up"}`},
		{403, 403, `/v1/catalog/deregister {"Node":"one","CheckID":"disk"}`},
		{400, 400, `/v1/catalog/deregister {"Node":"one","ServiceID":"consul"}`},
		{400, 400, `/v1/catalog/deregister {"Node":"one","CheckID":"serfHealth"}`},
		{200, 200, `/v1/catalog/deregister {"Node":"one","ServiceID":"missing"}`},
		{403, 403, `/v1/catalog/register {"Node":"one","Address":"elsewhere"}`},
		{404, 403, check},
		{403, 403, `/v1/txn [{"Service":{"Verb":"delete","Node":"one","Service":{"ID":"db"}}}]`},
		{409, 409, `/v1/txn [{"Service":{"Verb":"delete-cas","Node":"one","Service":{"ID":"db","Service":"web"}}}]`},
		{403, 403, `/v1/txn [{"Check":{"Verb":"delete","Check":{"Node":"one","CheckID":"up"}}}]`},
		{409, 409, `/v1/txn [{"Check":{"Verb":"delete-cas","Check":{"Node":"one","CheckID":"disk"}}}]`},
		{400, 400, `/v1/txn [{"Check":{"Verb":"delete","Check":{"Node":"one","CheckID":"serfHealth"}}}]`},
		{404, 403, "/v1/agent/service/deregister/db"},
		{404, 403, "/v1/agent/service/maintenance/db?enable=false"},
		{404, 403, "/v1/agent/check/deregister/up"},
		{404, 403, "/v1/agent/check/deregister/disk"},
		{404, 403, "/v1/agent/check/fail/up"},
		{403, 403, "/v1/agent/maintenance?enable=false"},
	} {
		target, body, _ := strings.Cut(c.request, " ")
		response := s.Put(target, body, blind...)
		assert.Equal(t, c.blind, response.Status, c.request)
		assert.NotContains(t, string(response.Body), "private", c.request)
		assert.Equal(t, c.reader, s.Put(target, body, reader...).Status, c.request)
	}
	require.Equal(t, before, s.Node.Published())
}

// A caller without the permission gets an empty list, whose blocking query shows no change.
func TestListsAreEmptyInsteadOfRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsulWithTokens(t)
		joinMember(t, l, false)
		owner, _ := l.Token(t, `{"services":{"web":"write"},"keys":{"":"write"}}`, 0)
		other, _ := l.Token(t, `{"services":{"db":"write"}}`, 0)
		s.Put("/v1/agent/service/register", `{"Name":"web"}`, "X-Consul-Token", owner).Want(200)
		s.Put("/v1/kv/a/b", "1", "X-Consul-Token", owner).Want(200)
		for target, want := range map[string]string{
			"catalog/services":   "{}",
			"catalog/nodes":      "[]",
			"catalog/node/one":   "null",
			"health/service/web": "[]",
			"health/state/any":   "[]",
			"agent/members":      "[]",
			"agent/services":     "{}",
			"session/list":       "[]",
			"event/list":         "[]",
			"kv/?keys":           "[]",
		} {
			require.EqualValues(t, 1, consulIndex(t, ask(t, s, "GET", "/v1/"+target, "", 200, want)), target)
		}
		s.Get("/v1/kv/a/?recurse").Want(404)
		s.Get("/v1/kv/a/b").Want(403)
		s.Get("/v1/agent/service/web").Want(403)
		for query, want := range map[string]time.Duration{
			"index=1":         10 * time.Second,
			"index=1&wait=3s": 3 * time.Second,
			"index=5":         0,
		} {
			begin := time.Now()
			require.Equal(t, "[]",
				string(s.Get("/v1/health/service/web?"+query, "X-Consul-Token", other).Want(200).Body))
			require.Equal(t, want, time.Since(begin).Truncate(time.Second), query)
		}
		require.Contains(t, string(s.Get("/v1/health/service/web?index=1", "X-Consul-Token", owner).Body),
			`"Service":"web"`)
	})
}

// The runs of checks are shared among registrants, so a token gains nothing from many services.
func TestChecksRecordTheirToken(t *testing.T) {
	t.Parallel()
	s, l := startConsulWithTokens(t)
	joinMember(t, l, false)
	one, _ := l.Token(t, `{"services":{"":"write"}}`, 0)
	other, _ := l.Token(t, `{"services":{"":"write"}}`, 0)
	register := func(name, token string) {
		s.Put("/v1/agent/service/register", `{"Name":"`+name+`","Address":"h","Check":{"Interval":"1s","TCP":"h:1"}}`,
			"X-Consul-Token", token).Want(200)
	}
	register("a", one)
	s.PutJSON("/services/b", `{"id":"b","address":"h","port":1,"checks":[{"tcp":"h:1"}]}`, "X-Konsul-Token",
		one).Want(200)
	register("c", other)
	before := l.Published()
	register("c", one)
	require.Equal(t, before, l.Published(), "another token alone is no change")

	v, err := l.DB.View()
	require.NoError(t, err)
	defer v.Close()
	state, err := registry.Load(v, "")
	require.NoError(t, err)
	registrants := map[string]uint64{}
	for _, name := range []string{"a", "b", "c"} {
		for in := range state.Instances(name) {
			registrants[name] = in.Checks[0].Registrant
		}
	}
	require.Equal(t, registrants["a"], registrants["b"])
	require.NotEqual(t, registrants["a"], registrants["c"])
}

// A token without checks: write registers checks of its instance's address, and they are confined.
func TestChecksOfAServiceToken(t *testing.T) {
	t.Parallel()
	s, l := startConsulWithTokens(t)
	joinMember(t, l, false)
	app, _ := l.Token(t, `{"services":{"web":"write"}}`, 0)
	admin, _ := l.Token(t, `{"services":{"web":"write"},"checks":"write"}`, 0)
	remote := []string{"X-Consul-Token", app, "Via", "1.1 proxy"}
	confined := func() int {
		_, instances, _ := strings.Cut(string(s.Get("/export", "X-Konsul-Token", admin).Want(200).Body), `"instances":`)
		return strings.Count(instances, `"confined":true`)
	}
	register := func(address, check string, header ...string) *apitest.Response {
		return s.Put("/v1/agent/service/register",
			`{"Name":"web","Address":"`+address+`","Check":{"Interval":"1s",`+check+`}}`, header...)
	}
	for _, c := range [][2]string{
		{"10.0.0.1", `"HTTP":"http://10.0.0.2/"`}, {"10.0.0.1", `"HTTP":"http://10.0.0.1@10.0.0.2/"`},
		{"10.0.0.1", `"GRPC":"h:1/10.0.0.1:1"`},
		{"h", `"HTTP":"http://h/","Method":"POST"`}, {"h", `"HTTP":"http://h/","Body":"b"`},
		{"h", `"HTTP":"http://h/","Header":{"A":["b"]}`},
		{"224.0.0.1", `"HTTP":"http://224.0.0.1/"`}, {"::ffff:224.0.0.1", `"TCP":"[::ffff:224.0.0.1]:80"`},
	} {
		require.Contains(t, string(register(c[0], c[1], remote...).Want(403).Body), "checks: write", c)
	}
	for _, host := range []string{"127.0.0.1", "localhost", "0.0.0.0"} {
		register(host, `"TCP":"`+host+`:22"`, remote...).Want(400)
	}
	register("10.0.0.1", `"HTTP":"http://localhost:80/"`, "X-Consul-Token", app).Want(200) // from the node's machine
	register("Web.example", `"HTTP":"http://web.example:9000/health"`, remote...).Want(200)
	before := l.Published()
	register("Web.example", `"HTTP":"http://web.example:9000/health"`, remote...).Want(200)
	require.Equal(t, before, l.Published(), "the same registration is no entry")
	s.Put("/v1/agent/check/register", `{"ID":"a","ServiceID":"web","GRPC":"web.example:1","Interval":"1s"}`,
		remote...).Want(200)
	s.Put("/v1/agent/check/register", `{"ID":"b","ServiceID":"web","GRPC":"db.example:1","Interval":"1s"}`,
		remote...).Want(403)
	// of the node
	s.Put("/v1/agent/check/register", `{"ID":"b","GRPC":"web.example:1","Interval":"1s"}`, remote...).Want(403)
	s.PutJSON("/services/web", `{"id":"n","address":"h","port":1,"checks":[{"tcp":"h:1"}]}`, "X-Konsul-Token",
		app).Want(200)
	require.Equal(t, 4, confined())

	// The check of a stronger token stays as it is, and does not lock the service's token out.
	s.Put("/v1/agent/check/register", `{"ID":"b","ServiceID":"web","TCP":"db.example:1","Interval":"1s"}`,
		"X-Consul-Token", admin, "Via", "1.1 proxy").Want(200)
	s.Put("/v1/agent/service/maintenance/web?enable=true", "", remote...).Want(200)
	require.Equal(t, 4, confined())
}

func TestTheAuditLogNamesWhatIsChanged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		log := audit.Open(audit.Config{Path: file, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
		_, l := startConsul(t)
		joinMember(t, l, false)
		s := apitest.Start(t, apitest.Config{Service: service.Config{Audit: log}, Frontends: withV1}, l, nil)
		requests := []struct{ target, body, what string }{
			{"/v1/event/fire/deploy", "", "deploy"},
			{"/v1/agent/maintenance?enable=true", "", "_node_maintenance"},
			{"/v1/agent/maintenance?enable=false", "", "_node_maintenance"},
			{"/v1/agent/check/register", `{"Name":"load","TTL":"1m"}`, "load"},
			{"/v1/agent/check/pass/load", "", "load"},
			{"/v1/agent/service/deregister/unknown", "", "unknown"},
		}
		for i, r := range requests {
			s.Put(r.target, r.body, "X-Request-Id", fmt.Sprint(i))
		}
		s.HTTP.Close()
		log.Close()
		lines, err := os.ReadFile(file)
		require.NoError(t, err)
		for i, r := range requests {
			require.Regexp(t, fmt.Sprintf(`"request_id":"%d".*"what":\[%q\]`, i, r.what), string(lines))
		}
	})
}

// FuzzConsulDeniedKeys: whatever the path is, no request of a token reaches a key that its rules
// deny.
func FuzzConsulDeniedKeys(f *testing.F) {
	for _, rest := range []string{
		"", "/", "/s", "/secret/", "/secret/x", "/secret%2fx", "%2fsecret/x", "/%73ecret/x", "//secret/x",
		"/a/../secret/x", "/a/%2e%2e/secret/x",
		"/secret/x%00", "/secret/" + strings.Repeat("%41", 4089),
	} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		if _, err := url.ParseRequestURI("/v1/kv" + rest); err != nil || strings.ContainsAny(rest, "?#") {
			return
		}
		s, l := startConsulWithTokens(t)
		owner, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
		other, _ := l.Token(t, `{"keys":{"":"write","secret/":"deny"}}`, 0)
		s.Put("/v1/kv/secret/x", "TOP SECRET", "X-Consul-Token", owner).Want(200)
		denied := func() string {
			return string(s.Get("/v1/kv/secret/?recurse", "X-Consul-Token", owner).Want(200).Body)
		}
		before := denied()
		for _, query := range []string{"", "?raw", "?recurse", "?keys", "?keys&separator=/", "?cas=0"} {
			target := "/v1/kv" + rest + query
			if a := s.Get(target, "X-Consul-Token", other); a.Status == 200 {
				require.NotRegexp(t, `TOP SECRET|[[:,]"secret/`, string(a.Body), target)
			}
			for _, method := range []string{"PUT", "DELETE"} {
				s.Do(method, target, "", "X-Consul-Token", other)
				require.Equal(t, before, denied(), "%s %s", method, target)
			}
		}
	})
}
