package hostagent_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
)

// The tests in this file are about fields and parameters of Consul that decide which instances are
// found. TestEveryFieldIsHonouredOrRefused in test/interop/consul goes through all fields.

func TestRefusalsOnServersAndAgents(t *testing.T) {
	const node = `{"Node":"n","Address":"10.0.0.9",`
	requests := []struct {
		method, path, body string
		status             int
		text               string
	}{
		{"GET", "health/service/web?peer=west", "", 400, "no cluster peers"},
		{"GET", "health/service/web?sameness-group=g", "", 400, "no sameness groups"},
		{"GET", "health/service/web?datacenter=west", "", 500, "No path to datacenter"},
		{"GET", "agent/members?segment=_all&ns=default&peer=", "", 200, "server0"},
		{"PUT", "catalog/register", node + `"Datacenter":"west"}`, 500, "No path to datacenter"},
		{"PUT", "catalog/register", node + `"Datacenter":"east","Partition":"default","ID":"1234"}`, 200, "true"},
		{"PUT", "catalog/deregister", node + `"Datacenter":"west"}`, 500, "No path to datacenter"},
		{
			"PUT", "catalog/register", `{"Node":"renamed","Address":"10.0.0.9","ID":"1234"}`, 400,
			"another node has the id",
		},
		{"PUT", "txn", `[{"Node":{"Verb":"get","Node":{"ID":"1234"}}}]`, 200, "10.0.0.9"},
		{"PUT", "catalog/register", node + `"Check":{"Name":"c","ServiceID":"none"}}`, 404, "Unknown service ID"},
		{"PUT", "agent/check/register", `{"Name":"c","TTL":"1h","ServiceID":"none"}`, 404, "does not exist"},
		{
			"PUT", "agent/check/register", `{"Name":"c","TTL":"1h","TCP":"` + testkit.Addr(t) + `","Interval":"1s"}`,
			400, "two checks",
		},
		{"PUT", "agent/service/register", `{"Name":"web","namespace":"shop"}`, 400, "no namespaces"},
		{"PUT", "event/fire/e?tag=t", "", 400, "needs a service filter"},
		{"PUT", "event/fire/e?node=(", "", 400, "invalid filter"},
		{"PUT", "event/fire/e?node=" + url.QueryEscape("(abcdef){999}"), "", 400, "too complex"},
		{"PUT", "agent/force-leave/n", "", 404, "not offered: remove a server with `konsul cluster leave`"},
		{"GET", "acl/policies", "", 404, "`konsul acl policy`"},
		{"POST", "query", "{}", 404, "no prepared queries"},
		{"GET", "health/connect/web", "", 404, "no service mesh"},
	}
	run(t, options{}, func(t *testing.T, f *fleet) {
		for _, s := range []*apitest.Server{f.leader().Server, &f.startHost("a").Server} {
			for _, r := range requests {
				assert.Contains(t, string(s.Do(r.method, "/v1/"+r.path, r.body).Want(r.status).Body), r.text, r.path)
			}
			s.Get("/v1/health/service/web", "X-Consul-Namespace", "shop").Want(400)
			s.Get("/v1/agent/services", "X-Consul-Partition", "shop").Want(400)
		}
	})
}

func TestReplacingTheChecksEndsMaintenance(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		for node, s := range map[string]*apitest.Server{"server0": f.leader().Server, "a": &f.startHost("a").Server} {
			s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
			s.Put("/v1/agent/service/maintenance/web?enable=true", "").Want(200)
			s.Put("/v1/agent/service/register", `{"Name":"web"}`).Want(200)
			assert.NotContains(t, f.passing("web"), node+"/web")
			s.Put("/v1/agent/service/register?replace-existing-checks=true", `{"Name":"web"}`).Want(200)
			assert.Contains(t, f.passing("web"), node+"/web")
		}
	})
}

func TestFailuresBeforeWarning(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		failing := `tcp = "` + testkit.Addr(t) +
			`" interval = "1s" failures_before_warning = 3 failures_before_critical = 5`
		f.newHost("a").define(`check { id = "up" status = "passing" ` + failing + ` } check { id = "down" ` +
			failing + ` }`).start()
		var seen []string
		for range 8 {
			seen = append(seen, f.check("a", "up").Status)
			assert.Equal(t, "critical", f.check("a", "down").Status)
			time.Sleep(time.Second)
		}
		assert.Equal(t, []string{"passing", "warning", "critical"}, slices.Compact(seen))
	})
}

func TestEnableTagOverride(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		register := func(enable bool) {
			const body = `{"Name":"db","Tags":["replica"],"EnableTagOverride":%t,"Check":{"TTL":"1h"}}`
			h.put("service/register", fmt.Sprintf(body, enable), as(f.admin)...)
		}
		promote := func(enable bool) {
			const body = `{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"db","Tags":["primary"],` +
				`"EnableTagOverride":%t}}`
			f.do("PUT", "/v1/catalog/register", fmt.Sprintf(body, enable)).Want(200)
		}
		tagsAfterRenewal := func() string {
			time.Sleep(5 * time.Second)
			return strings.Join(decode[map[string][]string](t, f.get("/v1/catalog/services"))["db"], " ")
		}
		register(false)
		promote(true)
		assert.Equal(t, "replica", tagsAfterRenewal(), "the agent's definition decides")

		for _, repeatsField := range []bool{false, true} {
			register(true)
			assert.Equal(t, "replica", tagsAfterRenewal(), "a registration sets the tags")
			promote(repeatsField)
			assert.Equal(t, "primary", tagsAfterRenewal())
		}
		h.put("check/pass/service:db", "", as(f.admin)...)
		assert.Equal(t, "a/db", f.passing("db"))
		h.stop()
		h.start().traffic()
		assert.Equal(t, "primary", tagsAfterRenewal(), "after a new status and a restart")
		assert.NotContains(t, fmt.Sprint(h.traffic()), "/changes")

		file := fmt.Sprintf(`service { name = "db" tags = ["spare"] enable_tag_override = true token = %q }`, f.admin)
		require.NoError(t, h.define(file).reload())
		assert.Equal(t, "spare", tagsAfterRenewal(), "a file with other tags")
		promote(true)
		require.NoError(t, h.reload())
		assert.Equal(t, "primary", tagsAfterRenewal(), "the same file")
	})
}

func TestEachAgentGetsTheEventsThatSelectIt(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		a, b := f.startHost("a"), f.startHost("b")
		a.put("service/register", `{"Name":"web","ID":"w1","Tags":["blue"]}`)
		b.put("service/register", `{"Name":"web","Tags":["green"]}`)
		b.put("service/register", `{"Name":"db","Tags":["blue"]}`)
		const fired = `all node?node=^b$ server?node=server remote?node=konsul-cluster
			name?service=^web$ id?service=w1 tag?service=web&tag=blue none?node=^a$&service=db`
		for event := range strings.FieldsSeq(fired) {
			a.Put("/v1/event/fire/"+event, "").Want(200)
		}
		// Later registrations do not change who has got an event.
		a.put("service/deregister/w1", "")
		a.register("db")
		events := func(r *apitest.Response) string {
			return fmt.Sprint(decode[[]struct{ Name string }](t, string(r.Want(200).Body)))
		}
		const list = "/v1/event/list"
		assert.Equal(t, "[{all} {name} {id} {tag}]", events(a.Get(list)))
		assert.Equal(t, "[{all} {node} {name}]", events(b.Get(list)))
		assert.Equal(t, "[{all} {server}]", events(f.leader().Get(list)))
		assert.Equal(t, "[{all} {remote}]", events(f.leader().Get(list, "X-Forwarded-For", "192.0.2.9")))

		index := b.Get(list).Header.Get("X-Consul-Index")
		woken := make(chan *apitest.Response, 1)
		go func() { woken <- b.Get(list + "?index=" + index) }()
		a.Put("/v1/event/fire/other?node=^a$", "").Want(200)
		time.Sleep(time.Second)
		a.Put("/v1/event/fire/own?node=^b$", "").Want(200)
		assert.Equal(t, "[{all} {node} {name} {own}]", events(<-woken))
	})
}

func TestEventsWithTokensAndRestores(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		limited, _ := f.token(`{"events":{"":"write","deploy":"read"},"nodes":{"b":"read"}}`, 0)
		events := func(query string) string {
			return fmt.Sprint(decode[[]struct{ Name string }](t, h.get("/v1/event/list"+query, as(limited)...)))
		}
		h.register("web", as(f.admin)...) // waits for the registry
		empty := f.get("/v1/snapshot")
		h.Put("/v1/event/fire/deploy", "", as(limited)...).Want(403)
		h.Put("/v1/event/fire/DEPLOY?node=^a$", "", as(limited)...).Want(200)
		assert.Equal(t, "[]", events("?name=deploy"), "the token may not reach these watchers")
		assert.Equal(t, "[{DEPLOY}]", events(""), "filters select nodes that the token may not read")

		saved := f.get("/v1/snapshot")
		f.do("PUT", "/v1/snapshot", empty).Want(200)
		assert.Equal(t, "[]", events(""))
		f.do("PUT", "/v1/event/fire/later", "").Want(200)
		assert.Equal(t, "[{later}]", events(""))
		later := f.get("/v1/snapshot")
		f.do("PUT", "/v1/snapshot", saved).Want(200)
		assert.Equal(t, "[{DEPLOY}]", events(""))
		f.do("PUT", "/v1/snapshot", later).Want(200)
		assert.Equal(t, "[{later}]", events(""))
	})
}

func TestRetryOfAnEventWhoseRecipientsHaveChanged(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		for _, name := range []string{"a", "b"} {
			f.startHost(name).register("web")
			f.leader().Put("/v1/event/fire/e?node=.", "", "Idempotency-Key", "0123456789abcdef").Want(200)
		}
		assert.Len(t, decode[[]any](t, f.get("/v1/event/list")), 1)
	})
}

func TestEnableTagOverrideAfterFailures(t *testing.T) {
	testkit.Long(t)
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		register := func(tag string) {
			h.put("service/register", fmt.Sprintf(`{"Name":"db","Tags":[%q],"EnableTagOverride":true}`, tag))
		}
		tags := func() string {
			time.Sleep(10 * time.Second)
			return strings.Join(decode[map[string][]string](t, f.get("/v1/catalog/services"))["db"], " ")
		}
		duringOutage := func(act func()) {
			f.stopServers(f.cluster.Nodes...)
			act()
			f.startServers()
		}
		register("replica")
		f.do("PUT", "/v1/catalog/register",
			`{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"db","Tags":["primary"]}}`).Want(200)
		duringOutage(func() { time.Sleep(20 * time.Second) })
		assert.Equal(t, "primary", tags(), "after an outage")
		saved := f.get("/v1/snapshot")

		duringOutage(func() { register("spare") })
		assert.Equal(t, "spare", tags(), "a registration during an outage")

		f.do("PUT", "/v1/snapshot", saved).Want(200)
		assert.Equal(t, "primary", tags(), "a restore counts as an override")

		h.put("leave", "")
		h.stop()
		assert.Empty(t, tags())
		h.start()
		assert.Equal(t, "spare", tags(), "after a leave")
	})
}
