package hostagent_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/consul/catalog"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestEachHostHasItsOwnRegistrations(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		a, b := f.startHost("a"), f.newHost("b")
		b.cfg.Meta = map[string]string{"rack": "r1"}
		b.start().register("web")
		a.register("web")
		assert.Equal(t, "a/web b/web", f.passing("web"), "the response waits for the catalog")
		for _, h := range []*host{a, b} {
			nearest := decode[[]entry](t, h.get("/v1/health/service/web?near=_agent"))[0]
			assert.Equal(t, h.cfg.Name, nearest.Node.Node)
			assert.Equal(t, h.cfg.Address, nearest.Node.Address)
			assert.Empty(t, nearest.Service.Address)
		}
		assert.Contains(t, f.get("/services/web"), `"address":"192.0.2.2"`)
		assert.Equal(t, "b/web", names(decode[[]entry](t, f.get("/v1/health/service/web?node-meta=rack:r1"))))
		assert.Equal(t, "{}", strings.TrimSpace(f.get("/v1/agent/services")))
		assert.Contains(t, b.get("/v1/agent/self"), `"NodeName":"b"`)

		assert.Contains(t, f.get("/v1/session/info/"+b.session()), `"Node":"b"`)
		native := b.Post("/sessions", `{"ttl":"1h"}`).String("id")
		assert.Contains(t, f.get("/v1/session/info/"+native), `"Node":"konsul-cluster"`)

		a.put("check/fail/service:web?note=broken", "")
		assert.Equal(t, check{"service:web", "critical", "broken", "ttl"}, f.check("a", "service:web"))
		assert.Equal(t, "b/web", f.passing("web"))
		b.put("service/deregister/web", "")
		assert.Equal(t, "a/web", f.registered("web"))
		b.Put("/v1/agent/check/pass/service:web", "").Want(404)

		a.put("service/register", `{"ID":"web","Name":"shop"}`)
		assert.Empty(t, f.registered("web"), "the id has moved to another service")
		assert.Equal(t, "a/web", f.registered("shop"))
	})
}

func TestTheAgentRunsTheChecksOfItsHost(t *testing.T) {
	program, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts the connections
	require.NoError(t, err)
	t.Cleanup(func() { _ = program.Close() })
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.put("service/register", fmt.Sprintf(`{"Name":"web","Check":{"TCP":%q,"Interval":"2s"}}`, program.Addr()))
		time.Sleep(3 * time.Second)
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Equal(t, "tcp", f.check("a", "service:web").Type)
		assert.NotContains(t, f.get("/services/web"), fmt.Sprintf("%q", program.Addr()), "the catalog has no target")
		require.NoError(t, program.Close())
		time.Sleep(3 * time.Second)
		assert.Contains(t, f.check("a", "service:web").Output, "refused")
		assert.Empty(t, f.passing("web"))

		h.register("db")
		h.put("check/register", `{"Name":"disk","TTL":"2s","Status":"passing"}`)
		time.Sleep(1900 * time.Millisecond)
		h.put("check/pass/disk", "")
		time.Sleep(1900 * time.Millisecond)
		assert.Equal(t, "a/db", f.passing("db"))
		time.Sleep(200 * time.Millisecond)
		assert.Equal(t, check{"disk", "critical", "TTL expired", "ttl"}, f.check("a", "disk"))
		assert.Empty(t, f.passing("db"), "a check of the node counts for its instances")
		h.put("check/deregister/disk", "")
		assert.Equal(t, "a/db", f.passing("db"))
	})
}

func TestAnIdleHostOnlyRenewsItsLease(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.put("service/register", `{"Name":"web","Check":{"TTL":"3s","Status":"passing"}}`)
		beat := func(seconds int) {
			for i := range seconds / 2 {
				time.Sleep(2 * time.Second)
				h.put(fmt.Sprint("check/pass/service:web?note=beat", i), "")
			}
		}
		beat(6)
		h.traffic()
		seen := f.watch("/v1/health/service/web?passing")
		beat(20)
		traffic := h.traffic()
		assert.InDelta(t, 5.5, len(traffic), 0.5, "one renewal in 4 s")
		for _, e := range traffic {
			assert.Equal(t, "PUT /hosts/a", e.request)
			assert.NotContains(t, e.response, "web")
		}
		assert.Equal(t, []string{"a/web"}, seen())
		assert.Contains(t, h.get("/v1/agent/checks"), "beat9")

		bubble.Tick()
		store := f.cluster.Leader().Store
		before := store.AppliedIndex()
		for i := range 20 {
			h.put(fmt.Sprint("check/pass/service:web?note=", i), "")
			bubble.Tick()
		}
		assert.LessOrEqual(t, int(store.AppliedIndex()-before), 2,
			"the log gets at most a renewal and a tick of the clock")
	})
}

func TestANewOutputReachesTheRegistryLater(t *testing.T) {
	testkit.Long(t)
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.put("check/pass/service:web?note=first", "")
		bubble.Tick()
		h.put("check/pass/service:web?note=new", "")
		time.Sleep(4 * time.Minute)
		assert.Equal(t, "first", f.check("a", "service:web").Output)
		time.Sleep(time.Minute)
		assert.Equal(t, "new", f.check("a", "service:web").Output)
	})
}

func TestChecksKeepTheirStateAsOnAServer(t *testing.T) {
	const (
		add, replace = "service/register", "service/register?replace-existing-checks=true"
		// No probe changes a status during the test: that takes several results, an hour apart.
		probe   = `"Interval":"1h","FailuresBeforeCritical":3,"TCP":`
		ttl     = `"TTL":"1h"`
		passing = `,"Status":"passing"`
	)
	tcp, otherTCP := probe+strconv.Quote(testkit.Addr(t)), probe+strconv.Quote(testkit.Addr(t))
	web := func(checks ...string) string {
		return `{"Name":"web","Checks":[{` + strings.Join(checks, "},{") + `}]}`
	}
	steps := []struct{ path, body, want string }{
		{add, web(tcp + passing), "map[service:web:{passing}]"},
		{add, web(tcp), "map[service:web:{passing}]"},
		{replace, web(tcp, ttl+passing), "map[service:web:1:{passing} service:web:2:{passing}]"},
		{replace, web(tcp, ttl), "map[service:web:1:{passing} service:web:2:{passing}]"},
		{replace, web(ttl, tcp), "map[service:web:1:{critical} service:web:2:{passing}]"},
		{replace, web(tcp), "map[service:web:{passing}]"},
		{"check/register", `{"Name":"x","ServiceID":"web",` + tcp + `}`, "map[service:web:{passing} x:{passing}]"},
		{add, web(otherTCP), "map[service:web:{critical} x:{passing}]"},
		{add, `{"Name":"db","Check":{"CheckID":"x",` + tcp + `}}`, "map[service:web:{critical} x:{critical}]"},
	}
	run(t, options{}, func(t *testing.T, f *fleet) {
		for name, s := range map[string]*apitest.Server{
			"server": f.leader().Server,
			"agent":  &f.startHost("a").Server,
		} {
			for i, step := range steps {
				s.Put("/v1/agent/"+step.path, step.body).Want(200)
				checks := decode[map[string]struct{ Status string }](t,
					string(s.Get("/v1/agent/checks").Want(200).Body))
				assert.Equal(t, step.want, fmt.Sprint(checks), "%s, step %d", name, i)
			}
		}
	})
}

func TestMaintenance(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		a, b := f.newHost("a").define(`service { name = "web" }`).start(), f.startHost("b")
		b.register("web")
		for _, path := range []string{"service/maintenance/web", "maintenance"} {
			a.put(path+"?enable=true&reason=repair", "")
			assert.Equal(t, "b/web", f.passing("web"), path)
			require.NoError(t, a.reload())
			a.kill()
			a.start()
			assert.Equal(t, "b/web", f.passing("web"), path)
			assert.Contains(t, f.get("/v1/health/node/a"), "repair")
			a.put(path+"?enable=false", "")
			assert.Equal(t, "a/web b/web", f.passing("web"), path)
		}
	})
}

func TestDeregisterCriticalServiceAfter(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		for _, id := range []string{"dead", "flaps"} {
			h.put("service/register",
				fmt.Sprintf(`{"Name":"web","ID":%q,"Check":{"TTL":"1s","DeregisterCriticalServiceAfter":"1m"}}`, id))
		}
		time.Sleep(30 * time.Second)
		h.put("check/fail/service:dead?note=again", "")
		h.put("check/pass/service:flaps", "")
		time.Sleep(29 * time.Second)
		assert.Equal(t, "a/dead a/flaps", f.registered("web"))
		time.Sleep(2 * time.Second)
		assert.Equal(t, "a/flaps", f.registered("web"))
		h.put("service/deregister/flaps", "")
		f.do("PUT", "/services/web/heartbeat?id=dead", "").Want(410)
		f.do("PUT", "/services/web/heartbeat?id=flaps", "").Want(404)
		h.kill()
		h.start().Get("/v1/agent/service/dead").Want(404)
	})
}

func TestRestart(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.put("service/register", `{"Name":"web","Check":{"TTL":"1h"}}`)
		h.put("check/pass/service:web", "")
		h.put("service/register", `{"Name":"web","ID":"plain"}`)
		session, seen := h.session(), f.watch("/v1/health/service/web?passing")
		h.kill()
		h.start()

		// The next stop comes late in the period of the lease, and long after the last write.
		time.Sleep(35 * time.Second)
		for h.traffic(); len(h.traffic()) == 0; {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(3300 * time.Millisecond)
		h.kill()
		time.Sleep(8 * time.Second)
		h.start()
		time.Sleep(time.Second)
		assert.Equal(t, []string{"a/plain a/web"}, seen())
		assert.True(t, f.hasSession(session))

		h.put("check/warn/service:web", "")
		time.Sleep(6 * time.Second)
		h.kill()
		h.start().Get("/v1/agent/health/service/id/web").Want(429)
		h.put("check/pass/service:web", "")
		h.stop()
		h.start().Get("/v1/agent/health/service/id/web").Want(200)

		h.stop()
		time.Sleep(31 * time.Second)
		seen = f.watch("/v1/health/service/web?passing")
		h.start()
		assert.Equal(t, []string{"", "a/plain"}, seen(), "the saved statuses are too old")
		h.put("check/pass/service:web", "")
		assert.Equal(t, "a/plain a/web", f.passing("web"))
	})
}

func TestTheDataDirectory(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h, other := f.startHost("a"), f.newHost("b")
		h.register("web")
		other.cfg.DataDir = h.cfg.DataDir
		require.ErrorContains(t, other.tryStart(), "--data-dir")

		// A registration that cannot be saved changes nothing.
		require.NoError(t, os.Rename(h.cfg.DataDir, h.cfg.DataDir+".away"))
		h.Put("/v1/agent/service/register", definition("db", 80)).Want(500)
		h.Get("/v1/agent/service/db").Want(404)
		require.NoError(t, os.Rename(h.cfg.DataDir+".away", h.cfg.DataDir))

		// A renamed copy of a machine is another host.
		h.stop()
		other.start()
		assert.Equal(t, "a/web b/web", f.passing("web"))
		other.stop()

		require.NoError(t, os.Truncate(h.file(), 20))
		require.ErrorIs(t, h.tryStart(), statefile.ErrDamaged)
	})
}

func TestDefinitionFiles(t *testing.T) {
	run(t, options{scripts: true}, func(t *testing.T, f *fleet) {
		const script = `service { name = "job" check { args = ["sh", "-c", "echo low; exit 1"] interval = "2s" } }`
		h := f.newHost("a").define(script + `service { name = "web" } check { name = "disk" ttl = "1h" }`).start()
		h.register("db")
		time.Sleep(2 * time.Second)
		assert.Equal(t, check{"service:job", "warning", "low\n", "script"}, f.check("a", "service:job"))
		assert.NotContains(t, f.get("/services/job"), "echo")
		assert.Equal(t, "critical", f.check("a", "disk").Status)

		h.Put("/v1/agent/service/register", `{"Name":"x","Check":{"Args":["true"],"Interval":"1s"}}`).Want(400)
		h.Put("/v1/agent/check/register", `{"Name":"x","Args":["true"],"Interval":"1s"}`).Want(400)
		h.put("check/register", `{"Name":"extra","ServiceID":"job","TTL":"1h"}`)

		require.NoError(t, h.define(script+`service { name = "new" }`).reload())
		assert.Equal(t, "warning", f.check("a", "service:job").Status, "an unchanged check keeps its status")
		assert.Equal(t, "a/new", f.passing("new"))
		assert.Empty(t, f.registered("web"))

		h.stop()
		h.define("").start()
		assert.Empty(t, f.registered("job")+f.registered("new"))
		assert.Equal(t, "a/db", f.passing("db"))
	})
}

func TestLimits(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		h.cut.Store(true) // the limits are the agent's own
		h.define(services(catalog.MaxHostRecords - 1)).start()
		h.put("check/register", `{"Name":"disk","TTL":"1h"}`)
		refused := h.Put("/v1/agent/service/register", definition("web", 80))
		assert.Contains(t, string(refused.Body), "at most 1024", refused.Status)
		h.Get("/v1/agent/service/web").Want(404)
		h.put("service/deregister/web0", "")
		h.register("web")

		// Smaller services have a reserve, of which one token cannot take all.
		var invented strings.Builder
		for i := range catalog.MaxHostRecords / 4 {
			fmt.Fprintf(&invented, "service { name = \"s%d\" }\n", i)
		}
		require.NoError(t, h.define(services(catalog.MaxHostRecords-2)+invented.String()).reload())
		assert.Contains(t, string(h.Put(register, definition("db", 80)).Body), "at most 1024")
		h.register("db", as("other")...)

		large := h.define(services(130)).settings.Definitions.Instances
		for i := range large {
			large[i].Token = strings.Repeat("x", 32<<10)
		}
		require.ErrorContains(t, h.reload(), "4194304 bytes")
		h.Get("/v1/agent/service/web1000").Want(200)

		h.Put("/v1/agent/service/register", strings.Repeat(" ", 2<<20)).Want(413)
		h.Put("/v1/agent/check/register", `{"Name":"serfHealth","TTL":"1h"}`).Want(400)
	})
}

// services returns the definitions of n instances of web.
func services(n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "service { name = \"web\" id = \"web%d\" }\n", i)
	}
	return text.String()
}

func TestEveryRouteWorksWithoutAServer(t *testing.T) {
	testkit.Long(t)
	routes := v1.HostFrontend(nil, nil, nil, v1.Config{}).Routes
	require.NotEmpty(t, routes)
	bodies := map[string]string{
		"/agent/service/register":     definition("web", 81),
		"/agent/check/register":       `{"Name":"x","ServiceID":"web","TTL":"1h"}`,
		"/agent/check/update/{check}": `{"Status":"passing"}`,
	}
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		f.stopServers(f.cluster.Nodes...)
		parameter := regexp.MustCompile(`\{.*\}`)
		for _, route := range routes {
			if route.Pattern == "/agent/leave" { // see TestALeaveWithoutServersStopsTheAgent
				continue
			}
			for _, query := range []string{
				"", "pretty&stale", "consistent&dc=east", "index=1&wait=1s", "index=99999&wait=10ms&cached",
				"hash=0&wait=10ms", "format=text",
				"filter=ServiceID+!%3D+x", "filter=Port+%3D%3D+80&near=_agent&node-meta=a:b",
				"replace-existing-checks&dc=other",
			} {
				if route.Method != http.MethodGet || query == "" {
					h.put("service/register", `{"Name":"web","Check":{"CheckID":"web","TTL":"1h","Status":"passing"}}`)
					h.put("maintenance?enable=false", "")
					h.put("service/maintenance/web?enable=false", "")
				}
				for _, id := range []string{"web", "missing"} {
					target := "/v1" + parameter.ReplaceAllString(route.Pattern, id) + "?enable=true&" + query
					got := h.Do(route.Method, target, bodies[route.Pattern], "Idempotency-Key", "k")
					if id == "web" && !strings.Contains(query, "filter") && !strings.Contains(query, "other") {
						assert.Equal(t, 200, got.Status, "%s: %s", target, got.Body)
					}
				}
			}
		}
		assert.NotContains(t, h.logged(), "panic")
	})
}

func TestAReadWaitsForAnotherHash(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		target := "/v1/agent/service/web?wait=5s&hash=" + h.Get("/v1/agent/service/web").String("ContentHash")
		begin := time.Now()
		h.get(target)
		assert.GreaterOrEqual(t, time.Since(begin), 5*time.Second)

		port := make(chan uint64, 1)
		go func() { port <- h.Get(target).Uint("Port") }()
		bubble.Tick()
		begin = time.Now()
		h.put("service/register", definition("web", 81))
		assert.EqualValues(t, 81, <-port)
		assert.Less(t, time.Since(begin), time.Second)
	})
}
