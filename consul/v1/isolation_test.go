package v1_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/ui"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// tokenHeader returns the header of a new token, and more.
func tokenHeader(t *testing.T, s *apitest.Member, rules string, more ...string) []string {
	t.Helper()
	secret, _ := s.Node.Token(t, rules, 0)
	return append([]string{"Authorization", "Bearer " + secret}, more...)
}

const (
	webRules = `{"services":{"web":"write"},"keys":{"web/":"write"},"sessions":"write"}`
	allRules = `{"services":{"":"write"},"keys":{"":"write"},"sessions":"write","checks":"write","data":"write"}`
)

func TestAnInstanceDoesNotShadowACheckOfTheNode(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	web, root := tokenHeader(t, s, webRules), tokenHeader(t, s, allRules)
	const instance = `{"Name":"web","Check":{"CheckID":"disk","TTL":"1h"}}`
	s.Put("/v1/agent/service/register", instance, web...).Want(200)
	s.Put("/v1/agent/check/register", `{"Name":"disk","TTL":"1h"}`, root...).Want(200)
	s.Put("/v1/agent/check/pass/disk", "", root...).Want(200)
	s.Put("/v1/agent/check/fail/disk", "", web...).Want(200) // its own
	require.Contains(t, string(s.Get("/checks", root...).Want(200).Body), `"status":"passing"`)
	s.Put("/v1/session/create", `{"Checks":["disk"]}`, root...).Want(200)

	s.Put("/v1/agent/service/deregister/web", "", web...).Want(200)
	s.Put("/v1/agent/service/register", instance, web...).Want(403)
	s.Put("/v1/agent/service/register", `{"Name":"web","ID":"consul"}`, web...).Want(403)
}

// A check keeps its age when its id changes, and the oldest claim of an id counts.
func TestANativeInstanceTakesNoIDOfACheck(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	web, root := tokenHeader(t, s, webRules, forwarded...), tokenHeader(t, s, allRules, forwarded...)
	register := func(check string) {
		s.PutJSON("/services/web", `{"id":"host","address":"h","port":1,"checks":[{"id":"`+check+`","tcp":"h:1"}]}`,
			web...).Want(200)
	}
	register("old")
	for _, id := range []string{"host:80", "host@web:80"} {
		s.Put("/v1/agent/service/register", `{"Name":"db","Address":"h","ID":"`+id+`","Check":{"TTL":"1h"}}`,
			root...).Want(200)
	}
	register("80")
	for _, id := range []string{"service:host:80", "service:host@web:80"} {
		s.Put("/v1/agent/check/pass/"+id, "", root...).Want(200)
		s.Put("/v1/session/create", `{"ServiceChecks":[{"ID":"`+id+`"}]}`, root...).Want(200)
	}
}

func TestStoredFieldsHaveTheTypesOfConsulsClient(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	doors := func(field string) []*apitest.Response {
		instance := `{"Service":"web",` + field + `}`
		return []*apitest.Response{
			s.Put("/v1/agent/service/register", `{"Name":"web","ID":"agent",`+field+`}`),
			s.Put("/v1/catalog/register", `{"Node":"far","Address":"h","Service":`+instance+`}`),
			s.Put("/v1/txn", `[{"Service":{"Verb":"set","Node":"one","Service":`+instance+`}}]`),
			s.Post("/import", fmt.Sprintf(`{"services":{"web":{"id":"import","address":"h","port":1,"extra":%q}}}`,
				"{"+field+"}")),
		}
	}
	for _, field := range []string{
		`"Kind":1`, `"EnableTagOverride":"x"`, `"TaggedAddresses":{"lan":"x"}`, `"Ports":[{"Port":1.5}]`,
		`"Locality":[1]`, `"Connect":{"Native":1}`,
		`"Proxy":{"Upstreams":[{"LocalBindPort":"x"}]}`, `"Proxy":{"Config":{"a":1e999}}`, `"\u017focketPath":1`,
	} {
		for door, a := range doors(field) {
			assert.Equal(t, 400, a.Status, "%s through door %d", field, door)
		}
	}
	unknown := doors(`"Meta\u0000":"forged","Data\u212aenter":"forged"`)
	for door, status := range []int{400, 400, 400, 200} { // an import drops the unknown fields of extra
		unknown[door].Want(status)
	}
	require.NotContains(t, string(s.Get("/v1/health/service/web").Want(200).Body), "forged")
	const lookalikes = `"Addre\u017f\u017f":"","Name\u017fpace":"default","AI":"forged","Kind":"kept"`
	for _, a := range doors(lookalikes) {
		a.Want(200)
	}
	for _, list := range []string{"/v1/health/service/web", "/v1/catalog/service/web"} {
		body := string(s.Get(list).Want(200).Body)
		require.NotRegexp(t, "forged|\u017f", body)
		require.Equal(t, 4, strings.Count(body, `Kind":"kept"`))
	}
}

// probes has more requests for the routes that take names from the body or the query.
var probes = map[string][]string{
	"PUT /v1/catalog/register": {
		`{"Node":"one","SkipNodeUpdate":true,"Service":{"Service":"probe"}}`,
		`{"Node":"one","SkipNodeUpdate":true,"Check":{"CheckID":"c","ServiceID":"probe"}}`,
	},
	"PUT /v1/agent/service/register":              {`{"Name":"probe"}`},
	"PUT /v1/agent/check/register":                {`{"Name":"c","ServiceID":"probe","TTL":"1h"}`},
	"PUT /v1/txn":                                 txnProbes(),
	"PUT /v1/agent/check/update/{check}":          {`{"Status":"passing"}`},
	"GET /v1/kv/{key}":                            {"?keys", "?recurse", "/gone/?keys", "/gone/?recurse"},
	"DELETE /v1/kv/{key}":                         {"?cas=1", "?recurse"},
	"PUT /v1/agent/service/maintenance/{service}": {"?enable=true"},
	"GET /kv":            {"?prefix=probe", "?prefix=probe/gone/", "?after=probe", "?contains=probe"},
	"GET /changes":       {"?prefix=probe"},
	"DELETE /kv":         {"?prefix=probe"},
	"POST /add":          {"?key=probe-count&delta=1"},
	"POST /undo":         {"?index=2"},
	"POST /rollback":     {"?prefix=probe&to=1"},
	"GET /diff":          {"?prefix=probe&from=1&values"},
	"POST /batch/get":    {`{"keys":["probe"]}`},
	"POST /bulk":         {`{"ops":[{"op":"set","key":"probe","value":"x"}]}`},
	"POST /batch/delete": {`{"keys":["probe"]}`},
	"POST /txn": {
		`{"compare":[{"key":"probe","target":"exists","op":"=","value":true}]}`,
		`{"then":[{"op":"get","key":"probe"}]}`,
	},
}

func txnProbes() (all []string) {
	for _, verb := range []string{"get", "cas", "delete", "delete-cas"} {
		for _, op := range []string{
			`"Service":{"Verb":%q,"Node":"one","Service":{"ID":"probe","Service":"web","ModifyIndex":1}}`,
			`"Check":{"Verb":%q,"Check":{"Node":"one","CheckID":"service:probe","ModifyIndex":1}}`,
			`"Check":{"Verb":%q,"Check":{"Node":"one","CheckID":"probe","ModifyIndex":1}}`,
			`"KV":{"Verb":%q,"Key":"probe","Index":1}`,
		} {
			removesID := strings.HasPrefix(verb, "delete") && !strings.HasPrefix(op, `"KV"`)
			if !removesID {
				all = append(all, "[{"+fmt.Sprintf(op, verb)+"}]")
			}
		}
	}
	return append(all, `[{"KV":{"Verb":"get-tree","Key":"probe"}}]`)
}

func routesOf(s *apitest.Member) (routes []string) {
	svc := service.New(service.Config{}, s.Node, new(apitest.Cluster))
	for _, frontend := range []api.Frontend{
		native.Frontend(svc, native.Config{}), {Routes: hostRoutes(svc)}, v1.Frontend(svc, v1.Config{}),
		ui.New(svc).Frontend(),
	} {
		for _, r := range frontend.Routes {
			// Streams have tests of their own, and responses about tokens have random secrets.
			if !r.NoHead && r.Pattern != "/sign-out" && !strings.HasPrefix(r.Pattern, "/acl/") {
				routes = append(routes, r.Method+" "+frontend.Prefix+r.Pattern)
			}
		}
	}
	// Reads come before the routes that create sessions, whose order in a list is random.
	slices.Sort(routes)
	return routes
}

// hiding starts a node whose keys, instances and checks have a name that a token may not read. It
// returns the routes, and a function that describes the response to a request of that token.
func hiding(t *testing.T, name, rules string) (routes []string, ask func(method, target, body string) string) {
	t.Helper()
	s := &apitest.Member{Node: apitest.NewLocal(t)}
	all := serveFrontends(t, service.Config{ACL: true}, s.Node, nil)
	s.Server = all.Server
	s.SetLost(false)
	root := tokenHeader(t, s, allRules)
	writes := []string{
		`/v1/agent/service/register {"Name":"NAME","Check":{"TTL":"1h","Status":"passing"}}`,
		`/services/NAME {"address":"h","port":1}`,
		`/v1/agent/service/register {"Name":"web"}`, "/v1/kv/NAME v", "/v1/kv/NAME/gone/a v",
	}
	if !strings.Contains(rules, "checks") {
		writes = append(writes, `/v1/agent/check/register {"Name":"NAME","TTL":"1h","Status":"passing"}`)
	}
	for _, write := range writes {
		target, body, _ := strings.Cut(strings.ReplaceAll(write, "NAME", name), " ")
		s.PutJSON(target, body, root...).Want(200)
	}
	s.Delete("/kv?prefix="+name+"/gone/", root...).Want(200)

	secret, id := s.Node.Token(t, rules, 0)
	header := append(all.as(secret).header, "X-Request-Id", "r", "X-Konsul-Form", "f")
	random := regexp.MustCompile(regexp.QuoteMeta(id) + `|[0-9a-f]{8}-[0-9a-f-]{27}`)
	return routesOf(s), func(method, target, body string) string {
		a := s.Do(method, target, body, header...)
		a.Header.Del("Date")
		return random.ReplaceAllString(fmt.Sprint(a.Status, a.Header, string(a.Body)), "")
	}
}

// Two nodes differ only in the name of their hidden data. A token asks both for the name that one
// has, on every route. No request registers an id, removes one from the registry, or ties a session
// to one: docs/security.md#what-tokens-share has these exceptions.
func TestHiddenDataLooksLikeMissingData(t *testing.T) {
	t.Parallel()
	for _, rules := range []string{webRules, strings.Replace(webRules, "{", `{"checks":"write",`, 1)} {
		t.Run("", func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				routes, hidden := hiding(t, "probe", rules)
				_, missing := hiding(t, "other", rules)
				for route := range probes {
					require.Contains(t, routes, route)
				}
				for _, route := range routes {
					for _, r := range requestsTo(route) {
						assert.Equal(t, missing(r[0], r[1], r[2]), hidden(r[0], r[1], r[2]), r)
					}
				}
			})
		})
	}
}

func TestNoReadShowsAHiddenNode(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := &apitest.Member{Node: apitest.NewLocal(t)}
	all := serveFrontends(t, service.Config{ACL: true}, s.Node, nil)
	s.Server = all.Server
	s.SetLost(false)
	const registration = `/v1/catalog/register {"Node":%q,"Address":%q,"Service":{"Service":"probe"},
		"Checks":[{"Name":"a","Output":%[2]q},{"Name":"b","ServiceID":"probe","Output":%[2]q}]}`
	s.PutAll([]string{fmt.Sprintf(registration, "shown", "10.1.1.1"), fmt.Sprintf(registration, "hidden", "10.2.2.2")},
		tokenHeader(t, s, allRules)...)
	secret, _ := s.Node.Token(t, `{"services":{"":"read"},"nodes":{"":"read","prefix:hid":"deny"},"cluster":"read"}`, 0)
	shown := 0
	for _, route := range append(routesOf(s), "GET /export") {
		pattern, isRead := strings.CutPrefix(route, "GET ")
		if !isRead {
			continue
		}
		for _, name := range []string{"probe", "shown", "hidden", "any", "critical"} {
			for _, query := range []string{"", "?detail=true", "?index=1&wait=1ms", "?name=" + name} {
				target := pathParameter.ReplaceAllString(pattern, name) + query
				body := string(s.Get(target, all.as(secret).header...).Body)
				require.NotContains(t, body, "10.2.2.2", target)
				shown += strings.Count(body, "10.1.1.1")
			}
		}
	}
	require.Greater(t, shown, 50)
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// requestsTo returns the method, the target and the body of each request to a route.
func requestsTo(route string) (all [][3]string) {
	method, pattern, _ := strings.Cut(route, " ")
	more := append([]string{""}, probes[route]...)
	if strings.HasPrefix(pattern, "/ui/") {
		more = []string{"?name=probe&id=probe&key=probe&prefix=probe"}
	}
	pattern = strings.ReplaceAll(pattern, "{node}", "one")
	for _, path := range slices.Compact([]string{pattern, strings.ReplaceAll(pattern, "{check}", "service:probe")}) {
		path = pathParameter.ReplaceAllString(path, "probe")
		for _, probe := range more {
			if method == http.MethodGet || strings.HasPrefix(probe, "?") {
				all = append(all, [3]string{method, path + probe, ""})
			} else {
				all = append(all, [3]string{method, path, probe})
			}
		}
	}
	return all
}
