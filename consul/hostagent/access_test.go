package hostagent_test

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/consul/aclrules"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

const (
	webRules = `{"services":{"web":"write"}}`
	register = "/v1/agent/service/register"
)

func TestTheTokenOfAHostIsLimitedToIt(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		a, b := f.startHost("a"), f.startHost("b")
		own := as(a.settings.Tokens.Agent)
		web, _ := f.token(webRules, 0)
		a.register("web", as(web)...)
		b.register("web", as(web)...)
		a.Put(register, definition("web", 81)).Want(403)
		a.Put(register, definition("web", 81), own...).Want(403)
		a.Put(register, definition("db", 81), as(web)...).Want(403)
		a.Put(register, `{"ID":"web","Name":"web"}`, as("unknown")...).Want(403)
		a.Put("/v1/agent/maintenance?enable=true", "", as(web)...).Want(403)
		a.Get("/acl/self").Want(401) // the agent lends its token to nobody
		assert.NotContains(t, a.get("/v1/agent/services"), "web")
		a.put("maintenance?enable=true", "", own...)
		assert.Equal(t, "b/web", f.passing("web"))
		a.put("maintenance?enable=false", "", own...)

		// The servers do not rely on the agent.
		ids := map[string]string{}
		for _, n := range decode[[]struct{ Node, ID string }](t, f.get("/v1/catalog/nodes")) {
			ids[n.Node] = n.ID
		}
		change := func(host, id, fields string, status int, token []string) {
			t.Helper()
			f.leader().Post("/hosts/"+host+"/changes", fmt.Sprintf(`{"id":%q,%s}`, ids[id], fields),
				token...).Want(status)
		}
		change("a", "a", `"instance":{"name":"db","id":"db"}`, 403, own)
		change("a", "a", `"instance":{"name":"web","id":"web","address":"192.0.2.66"}`, 403, own)
		change("b", "b", `"remove_instance":"web"`, 403, own)
		change("b", "b", `"check":{"id":"x","kind":"PASSIVE"}`, 403, own)
		change("b", "b", `"check":{"id":"x","kind":"PASSIVE"}`, 403, as(web))
		change("a", "b", `"remove_instance":"web"`, 409, own)
		change("a", "a", `"remove_check":"serfHealth"`, 400, own)
		change("a", "a", `"check":{"id":"x","kind":"HTTP","target":"http://10.0.0.1/"}`, 400, own)
		change("a", "a", `"remove_check":"disk","remove_instance":"web"`, 400, own)
		for _, host := range []string{"b", "c"} {
			f.leader().PutJSON("/hosts/"+host, fmt.Sprintf(`{"id":%q,"address":"192.0.2.2"}`, ids["b"]),
				own...).Want(403)
		}
		f.leader().Put("/v1/catalog/deregister", `{"Node":"b"}`, own...).Want(403)
		assert.Equal(t, "a/web b/web", f.passing("web"))

		// A definition without a token does not get the permissions of the agent.
		require.NoError(t,
			a.define(`service { name = "db" }`+fmt.Sprintf(`service { name = "web" id = "file" token = %q }`,
				web)).reload())
		assert.Empty(t, f.registered("db"))
		assert.Equal(t, "a/file a/web b/web", f.registered("web"))
		assert.Equal(t, "1", a.metric("konsul_host_refused_records"))

		info, err := os.Stat(a.file())
		require.NoError(t, err)
		assert.Equal(t, os.FileMode(0o600), info.Mode())
		a.kill()
		f.do("PUT", "/v1/catalog/deregister", `{"Node":"a"}`).Want(200)
		a.start()
		assert.Equal(t, "a/file a/web b/web", f.registered("web"), "the agent has kept the tokens")
		assert.NotContains(t, a.logged(), web)
	})
}

func TestAnInstanceOutlivesItsToken(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		expiring, _ := f.token(webRules, time.Minute)
		deleted, id := f.token(webRules, 0)
		other, _ := f.token(webRules, 0)
		h.register("web", as(expiring)...)
		h.put("service/register", `{"Name":"web","ID":"second"}`, as(deleted)...)

		f.do("DELETE", "/acl/tokens/"+id, "").Want(200)
		h.put("check/pass/service:web", "", as(deleted)...) // the rules are up to 30 s old
		h.Put("/v1/agent/service/deregister/second", "", as(deleted)...).Want(403)
		h.Put("/v1/agent/check/pass/service:web", "", as(deleted)...).Want(403)

		time.Sleep(61 * time.Second)
		h.Put("/v1/agent/check/fail/service:web", "", as(expiring)...).Want(403)
		h.put("check/fail/service:web", "", as(other)...)
		assert.Equal(t, "a/second", f.passing("web"))
		h.put("check/pass/service:web", "", as(other)...)
		assert.Equal(t, "a/second a/web", f.passing("web"))

		f.do("PUT", "/v1/catalog/register",
			`{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"web","Port":1}}`).Want(200)
		time.Sleep(4 * time.Second)
		assert.Equal(t, "a/second", f.registered("web"), "no token can correct the definition")
		h.register("web", as(other)...)
		assert.Equal(t, "a/second a/web", f.passing("web"))
		h.put("service/deregister/second", "", as(other)...)
		assert.Equal(t, "a/web", f.registered("web"))
	})
}

func TestTheDefaultToken(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		require.NoError(t, h.define(`service { name = "web" id = "file" }`).reload())
		assert.Empty(t, f.registered("web"))

		h.settings.Tokens.Default, _ = f.token(webRules, 0)
		require.NoError(t, h.reload())
		h.register("web")
		h.Put(register, definition("db", 80)).Want(403)
		h.Put(register, definition("web", 81), as(h.settings.Tokens.Agent)...).Want(403)
		assert.Equal(t, "a/file a/web", names(decode[[]entry](t, h.get("/v1/health/service/web?passing"))))
	})
}

func TestATokenExpiresWhileTheServersAreDown(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		expiring, _ := f.token(webRules, time.Minute)
		h.register("web", as(expiring)...)
		f.stopServers(f.cluster.Nodes...)
		time.Sleep(40 * time.Second)
		h.put("check/fail/service:web", "", as(expiring)...)
		time.Sleep(20 * time.Second)
		h.Put("/v1/agent/check/pass/service:web", "", as(expiring)...).Want(403)
		f.startServers()
		time.Sleep(6 * time.Second)
		h.Put("/v1/agent/check/pass/service:web", "", as(expiring)...).Want(403)
	})
}

func TestTokensWhileTheServersAreDown(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h, open := f.startHost("a"), f.newHost("open")
		seen, _ := f.token(webRules, 0)
		unseen, _ := f.token(webRules, 0)
		h.get("/v1/agent/services", as(seen)...)
		open.start().Put(register, definition("web", 80)).Want(403)
		f.stopServers(f.cluster.Nodes...)
		time.Sleep(31 * time.Second)
		h.register("web", as(seen)...)
		h.Put(register, definition("db", 80), as(seen)...).Want(403)
		h.Put(register, definition("web", 81), as(unseen)...).Want(500)
		open.Put(register, definition("web", 80), as(unseen)...).Want(500) // it knows that tokens are needed

		f.startServers()
		time.Sleep(6 * time.Second)
		assert.Equal(t, "a/web", f.registered("web"))
	})
}

func TestTheTokenOfAHostManagesItsNode(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		own := as(h.settings.Tokens.Agent)
		reader, _ := f.token(`{"hosts":{"a":"read"}}`, 0)
		other, _ := f.token(`{"hosts":{"b":"write"}}`, 0)
		web, _ := f.token(webRules, 0)
		h.register("web", as(web)...)

		const disk = `{"Name":"disk","TTL":"1h"}`
		h.put("check/register", disk, own...)
		h.put("check/pass/disk", "", own...)
		h.put("check/update/disk", `{"Status":"warning"}`, own...)
		assert.Contains(t, h.get("/v1/agent/checks", own...), "disk")
		assert.NotContains(t, h.get("/v1/agent/checks", own...), "web")
		h.Put("/v1/agent/check/fail/service:web", "", own...).Want(404)
		h.Put("/v1/agent/check/deregister/service:web", "", own...).Want(404)
		for _, secret := range []string{reader, other} {
			for _, path := range []string{
				"check/register", "check/pass/disk", "check/deregister/disk", "maintenance?enable=true",
			} {
				h.Put("/v1/agent/"+path, disk, as(secret)...).Want(403)
			}
			assert.NotContains(t, h.get("/v1/agent/checks", as(secret)...), "disk")
		}
		assert.Equal(t, "warning", f.check("a", "disk").Status)
		h.put("check/deregister/disk", "", own...)
		assert.Zero(t, f.check("a", "disk"))

		for _, path := range []string{"/v1/agent/self", "/v1/agent/metrics"} {
			h.get(path, own...)
			h.get(path, as(reader)...)
			h.Get(path, as(other)...).Want(403)
		}
		h.Get("/cluster/status", as(reader)...).Want(403)
	})
}

func TestConsulsRulesOnAHost(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		token := func(rules string) []string {
			policy, err := aclrules.Translate("rules", rules)
			require.NoError(t, err)
			text, _ := json.Marshal(policy.Rules)
			secret, _ := f.token(string(text), 0)
			return as(secret)
		}
		h := f.startHost("a")
		node := token(`node "a" { policy = "write" } node "b" { policy = "deny" }`)
		agent := token(`agent "a" { policy = "write" }`)
		other := token(`agent "b" { policy = "write" } operator = "write"`)
		web := token(`service_prefix "w" { policy = "write" }`)

		h.register("web", web...)
		assert.Contains(t, h.get("/v1/agent/services", web...), "web")
		assert.Equal(t, "a/web", f.registered("web"))
		h.put("maintenance?enable=true", "", node...)
		h.Put("/v1/agent/maintenance?enable=false", "", agent...).Want(403)
		h.get("/v1/agent/self", agent...)
		h.put("reload", "", agent...)
		for _, refused := range [][]string{node, other, web} {
			h.Get("/v1/agent/self", refused...).Want(403)
			h.Put("/v1/agent/reload", "", refused...).Want(403)
			h.Put("/v1/agent/leave", "", refused...).Want(403)
		}
	})
}

func TestNoResponseOfAnAgentMayBeCached(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		f.do("PUT", "/kv/app/x", "secret").Want(200)
		reader, _ := f.token(`{"keys":{"":"read"},"services":{"":"read"},"hosts":{"":"read"}}`, 0)
		own := v1.HostFrontend(nil, nil, nil, v1.Config{})
		forwarded := api.Frontend{Routes: []api.Route{{Method: "GET", Pattern: api.KeyPattern}}}
		frontendtest.NoResponseMayBeCached(t, &h.Server, reader, own, forwarded)

		f.stopServers(f.cluster.Nodes...)
		frontendtest.NoResponseMayBeCached(t, &h.Server, reader, forwarded)
	})
}
