package hostagent_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestADeadHostLeavesDiscoveryAndIsRemoved(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		dead, kept, living := f.newHost("dead"), f.startHost("kept"), f.newHost("living")
		dead.cfg.RemoveAfter, living.cfg.RemoveAfter = 10*time.Second, time.Second
		dead.define(services(command.MaxParts+2) + `check { name = "disk" ttl = "1h" status = "passing" }`)
		for _, h := range []*host{dead.start(), kept, living.start()} {
			h.register("db")
		}
		members := func() string {
			return fmt.Sprint(decode[[]struct {
				Name   string
				Status int
			}](t, living.get("/v1/agent/members")))
		}
		assert.Equal(t, "[{server0 1} {dead 1} {kept 1} {living 1}]", members())
		ends, stays := dead.session(), living.session()
		dead.kill()
		kept.cut.Store(true)
		time.Sleep(7 * time.Second)
		assert.Equal(t, "dead/db kept/db living/db", f.passing("db"))

		time.Sleep(5500 * time.Millisecond)
		assert.Equal(t, "living/db", f.passing("db"))
		assert.Equal(t, "critical", f.check("dead", "serfHealth").Status)
		assert.Equal(t, "[{server0 1} {dead 4} {kept 4} {living 1}]", members())
		time.Sleep(time.Second)
		assert.False(t, f.hasSession(ends))
		assert.True(t, f.hasSession(stays))

		time.Sleep(6 * time.Second)
		assert.Len(t, f.entries("web"), command.MaxParts+2)
		time.Sleep(6 * time.Second)
		assert.Empty(t, f.registered("web"))
		f.do("GET", "/services/web", "").Want(410) // it is down
		assert.Equal(t, "kept/db living/db", f.registered("db"))
		nodes := decode[[]struct{ Node string }](t, f.get("/v1/catalog/nodes"))
		assert.Equal(t, "[{kept} {living} {server0}]", fmt.Sprint(nodes))

		kept.stop()
		f.do("PUT", "/v1/catalog/deregister", `{"Node":"kept"}`).Want(200)
		assert.Equal(t, "[{server0 1} {living 1}]", members())
		dead.define("").start()
		assert.Equal(t, "dead/db living/db", f.passing("db"))
	})
}

func TestFailuresOfServersExpireNoHost(t *testing.T) {
	testkit.Long(t)
	run(t, options{servers: 3}, func(t *testing.T, f *fleet) {
		var hosts []*host
		var sessions []string
		for i, name := range []string{"a", "b", "c"} {
			h := f.newHost(name)
			all := h.cfg.Servers.Addresses
			h.cfg.Servers.Addresses = append(all[i:], all[:i]...) // each uses another server
			h.start().register("web")
			hosts, sessions = append(hosts, h), append(sessions, h.session())
		}
		undisturbed := func() {
			t.Helper()
			time.Sleep(14 * time.Second)
			assert.Equal(t, "a/web b/web c/web", f.passing("web"))
			for _, id := range sessions {
				assert.True(t, f.hasSession(id))
			}
		}
		time.Sleep(3 * time.Second)
		f.stopServers(f.cluster.Leader())
		undisturbed()

		f.stopServers(f.cluster.Leader()) // the last server has no leader
		time.Sleep(15 * time.Second)
		assert.Equal(t, "0", hosts[0].metric("konsul_host_connected"))
		f.stopServers(f.cluster.Nodes...)
		time.Sleep(time.Minute)
		f.startServers()
		undisturbed()
		assert.Equal(t, "1", hosts[0].metric("konsul_host_connected"))
	})
}

func TestSlowRenewalsExpireNoHost(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		session := h.session()
		h.renewalDelay.Store(int64(6 * time.Second))
		time.Sleep(30 * time.Second)
		assert.Equal(t, "a/web", f.passing("web"))
		assert.True(t, f.hasSession(session))
	})
}

func TestAnAgentNoticesSilentServersWithinOneLease(t *testing.T) {
	run(t, options{servers: 3}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.cut.Store(true)
		time.Sleep(4*time.Second + catalog.HostTTL) // the next renewal, and its timeout
		assert.Equal(t, "0", h.metric("konsul_host_connected"))
	})
}

func TestRegistrationsWhileTheServersAreDown(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h, late := f.startHost("a"), f.newHost("late")
		h.register("old")
		f.stopServers(f.cluster.Nodes...)
		late.start()
		time.Sleep(10 * time.Second)
		begin := time.Now()
		h.put("service/deregister/old", "")
		h.register("web")
		late.register("web")
		assert.Zero(t, time.Since(begin), "no response waits for servers that fail")
		h.kill()
		h.start().Get("/v1/agent/service/web").Want(200)

		f.startServers()
		f.cluster.Leader()
		time.Sleep(4 * time.Second)
		assert.Empty(t, f.registered("old"))
		assert.Equal(t, "a/web late/web", f.passing("web"))
	})
}

func TestRepairAfterAPartition(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		register := func(id string) {
			h.put("service/register", fmt.Sprintf(`{"Name":"web","ID":%q,"Check":{"TTL":"1h","Status":"passing"}}`, id))
		}
		for _, id := range []string{"fails", "leaves", "stays"} {
			register(id)
		}
		seen := f.watch("/v1/health/service/web?passing")
		h.cut.Store(true)
		begin := time.Now()
		h.put("check/fail/service:fails", "")
		assert.Equal(t, 2*time.Second, time.Since(begin), "the wait for the catalog")
		time.Sleep(13 * time.Second)
		h.put("service/deregister/leaves", "")
		register("new")
		h.traffic()
		h.cut.Store(false)
		time.Sleep(4500 * time.Millisecond)
		assert.Equal(t, []string{"a/fails a/leaves a/stays", "", "a/new a/stays"}, seen())

		// A watch can miss a short moment, but the order of the requests shows it.
		alive := false
		for _, e := range h.traffic() {
			assert.False(t, alive && strings.HasSuffix(e.request, "/changes"), "a change after the renewal")
			alive = alive || strings.Contains(e.response, `"alive":true`)
		}
		assert.True(t, alive)
	})
}

func TestRepairOfTheRegistry(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		empty := f.get("/v1/snapshot")
		h := f.startHost("a")
		h.register("web")
		h.register("old")
		outdated := f.get("/v1/snapshot")
		h.put("service/deregister/old", "")
		h.put("service/register", definition("web", 81))
		h.put("check/register", `{"Name":"disk","TTL":"1h","Status":"passing"}`)
		for _, damage := range [][2]string{
			{"snapshot", outdated},
			{"snapshot", empty},
			{"catalog/deregister", `{"Node":"a"}`},
			{"catalog/deregister", `{"Node":"a","ServiceID":"web"}`},
			{"catalog/deregister", `{"Node":"a","CheckID":"disk"}`},
			{"catalog/deregister", `{"Node":"a","CheckID":"serfHealth"}`},
			{
				"catalog/register",
				`{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"old"},"Check":{"Name":"foreign"}}`,
			},
			{"catalog/register", `{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"web","Port":1}}`},
			{"catalog/register", `{"Node":"a","Address":"192.0.2.99"}`},
		} {
			time.Sleep(4 * time.Second) // the agent has the newest version
			f.do("PUT", "/v1/"+damage[0], damage[1]).Want(200)
			time.Sleep(4 * time.Second)
			after := fmt.Sprintf("after %s %.80q", damage[0], damage[1])
			require.Equal(t, "a/web", f.passing("web"), after)
			web := f.entries("web")[0]
			assert.Equal(t, 81, web.Service.Port, after)
			assert.Equal(t, "192.0.2.1", web.Node.Address, after)
			assert.Len(t, web.Checks, 3, after)
			assert.Empty(t, f.registered("old"), after)
		}
	})
}

func TestARefusedInstanceIsSentAgain(t *testing.T) {
	run(t, options{quota: 16 << 10}, func(t *testing.T, f *fleet) {
		a, b := f.startHost("a"), f.startHost("b")
		a.register("db")
		large := `{"Name":"web","Tags":["` + strings.Repeat(strings.Repeat("x", 70)+`","`, 40) + `"]}`
		b.put("service/register", large)
		a.put("service/register", large)
		require.Equal(t, "b/web", f.registered("web"))
		assert.Equal(t, "1", a.metric("konsul_host_refused_records"))
		assert.Contains(t, a.logged(), "the servers refuse")
		a.put("check/fail/service:db", "")
		assert.Empty(t, f.passing("db"), "the refused instance holds up no other")

		b.put("service/deregister/web", "")
		time.Sleep(25 * time.Second)
		assert.Empty(t, f.registered("web"))
		time.Sleep(9 * time.Second)
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Equal(t, "0", a.metric("konsul_host_refused_records"))
	})
}

func (h *host) failure() error {
	select {
	case err := <-h.agent.Failed():
		return err
	default:
		return nil
	}
}

func TestANameInUseIsRefused(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		first := f.startHost("a")
		first.register("web")
		clone, sameAddress := f.newHost("a"), f.newHost("a")
		require.NoError(t, os.CopyFS(clone.cfg.DataDir, os.DirFS(first.cfg.DataDir)))
		sameAddress.cfg.Address = first.cfg.Address
		const living = `the host at 192.0.2.1 has the name`
		refused := map[*host]string{
			f.startHost("A"): living, clone.start(): living, sameAddress.start(): living,
			f.startHost("server0"): "belongs to a server",
		}
		assert.ErrorContains(t, f.newHost("konsul-cluster").tryStart(), "shared node")
		for h, reason := range refused {
			h.register("db")
			assert.Contains(t, h.logged(), reason)
		}
		time.Sleep(14 * time.Second)
		for h := range refused {
			assert.NoError(t, h.failure())
		}
		time.Sleep(3 * time.Second)
		for h, reason := range refused {
			err := h.failure()
			assert.ErrorIs(t, err, apicall.ErrHostConflict)
			assert.ErrorContains(t, err, reason)
		}
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Empty(t, f.registered("db"))
	})
}

func TestAnAgentTakesOverANodeWithoutALivingAgent(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		f.do("PUT", "/v1/catalog/register",
			`{"Node":"a","Address":"192.0.2.99","Service":{"Service":"web","ID":"imported"}}`).Want(200)
		old := f.startHost("a")
		old.register("web")
		assert.Equal(t, "a/web", f.registered("web"))

		old.stop()
		old.cfg.Address = "192.0.2.50"
		old.start()
		time.Sleep(17 * time.Second)
		require.NoError(t, old.failure())
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Contains(t, f.get("/services/web"), `"address":"192.0.2.50"`)

		old.cut.Store(true)
		next := f.startHost("a")
		next.register("db")
		time.Sleep(17 * time.Second)
		require.NoError(t, next.failure())
		old.cut.Store(false)
		old.register("cache")
		time.Sleep(5 * time.Second)
		assert.Equal(t, "a/db", f.passing("db"))
		assert.Empty(t, f.registered("web")+f.registered("cache"), "the previous agent cannot write")
	})
}
