package hostagent_test

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/migrate"
	"github.com/neogan74/konsul/internal/testkit"
)

// migration follows docs/migration.md. A second fleet stands in for Consul and its agents.
type migration struct {
	t              *testing.T
	consul, konsul *fleet
	machines       []*migrant
	state          bytes.Buffer
	// beforeRead, if not nil, is called before each request of the import to Consul.
	beforeRead func(path string)
}

// migrant is a machine with one instance of a service. It runs at most one of its two agents.
type migrant struct {
	name, service  string
	consul, konsul *host
	// asksServers means that its lookups go to the servers of Konsul instead of its agent.
	asksServers bool
	failing     bool
}

// newMigration starts web on the machines a and b, and db on c, all with Consul's agent.
func newMigration(t *testing.T, konsul *fleet) *migration {
	t.Helper()
	m := &migration{t: t, consul: newFleet(t, options{}), konsul: konsul}
	m.machines = []*migrant{{name: "a", service: "web"}, {name: "b", service: "web"}, {name: "c", service: "db"}}
	for _, x := range m.machines {
		x.consul = m.consul.startHost(x.name)
		x.consul.register(x.service)
		x.konsul = konsul.newHost(x.name)
	}
	return m
}

func (m *migration) RoundTrip(r *http.Request) (*http.Response, error) {
	if m.beforeRead != nil {
		m.beforeRead(r.URL.Path)
	}
	return m.consul.leader().HTTP.Client().Transport.RoundTrip(r)
}

// pass is one run of `konsul import --from-consul URL --state FILE --delete`.
func (m *migration) pass() migrate.Report {
	m.t.Helper()
	source := func(f *fleet, via *http.Client) *migrate.Source {
		address, err := migrate.ParseAddress(f.leader().URL, false)
		require.NoError(m.t, err)
		return &migrate.Source{Address: address, HTTP: via, Token: f.admin}
	}
	s := m.konsul.leader()
	to, err := client.New(client.Config{Addresses: []string{s.URL}, HTTPClient: s.HTTP.Client(), Token: m.konsul.admin})
	require.NoError(m.t, err)
	var next bytes.Buffer
	o := migrate.Options{Catalog: source(m.konsul, s.HTTP.Client()), Delete: true, Last: &m.state, State: &next}
	report, err := migrate.Copy(m.t.Context(), source(m.consul, &http.Client{Transport: m}), to, o)
	require.NoError(m.t, err)
	require.Empty(m.t, report.Refused)
	m.state = next
	return report
}

// retire is `consul leave`.
func (h *host) retire() {
	h.put("leave", "")
	h.stop()
	time.Sleep(2 * time.Second) // until the registry has lost the node
}

// use starts one of the agents, and registers the instance with it.
func (x *migrant) use(agent *host) {
	agent.start().register(x.service)
	time.Sleep(time.Second)
}

func (x *migrant) agent() *host {
	if x.konsul.agent != nil {
		return x.konsul
	}
	return x.consul
}

func (x *migrant) setFailing(failing bool) {
	x.failing = failing
	x.agent().put("check/"+map[bool]string{true: "fail", false: "pass"}[failing]+"/service:"+x.service, "")
	time.Sleep(time.Second)
}

func (m *migration) resolve(at *apitest.Server, name string) (addresses []string) {
	m.t.Helper()
	query, err := new(dns.Msg).SetQuestion(name+".consul.", dns.TypeA).Pack()
	require.NoError(m.t, err)
	var answer dns.Msg
	require.NoError(m.t,
		answer.Unpack(at.Do("POST", "/dns-query", string(query), "Content-Type",
			"application/dns-message").Want(200).Body))
	for _, record := range answer.Answer {
		addresses = append(addresses, record.(*dns.A).A.String())
	}
	return addresses
}

// allFound checks that each machine finds all nodes and exactly the healthy instances, over DNS and
// HTTP. It does not wait, so an agent cannot hide a wrong change of the import by repairing it.
func (m *migration) allFound(step string) {
	m.t.Helper()
	for _, from := range m.machines {
		at := &from.agent().Server
		if from.asksServers {
			at = m.konsul.leader().Server
		}
		where := step + ", from " + from.name
		addresses, instances := map[string][]string{}, map[string][]string{}
		for _, x := range m.machines {
			require.Equal(m.t, []string{x.consul.cfg.Address}, m.resolve(at, x.name+".node"), where)
			if !x.failing {
				addresses[x.service] = append(addresses[x.service], x.consul.cfg.Address)
				instances[x.service] = append(instances[x.service], x.name+"/"+x.service)
			}
		}
		for _, name := range []string{"web", "db"} {
			passing := at.Get("/v1/health/service/" + name + "?passing").Want(200).Body
			require.Equal(m.t, strings.Join(instances[name], " "), names(decode[[]entry](m.t, string(passing))), where)
			require.ElementsMatch(m.t, addresses[name], m.resolve(at, name+".service"), where)
		}
	}
}

// after runs the import after a step, and checks discovery.
func (m *migration) after(step string) {
	m.t.Helper()
	m.pass()
	m.allFound(step)
}

// switchLookups points the machines to the servers of Konsul, or back to their agents.
func (m *migration) switchLookups(toServers bool) {
	m.t.Helper()
	for _, x := range m.machines {
		x.asksServers = toServers
		m.after("switching the lookups of " + x.name)
	}
}

func TestMigrationAndTheWayBack(t *testing.T) {
	testkit.Long(t)
	run(t, options{}, func(t *testing.T, f *fleet) {
		m := newMigration(t, f)
		m.after("the first import")
		m.switchLookups(true)
		for _, x := range m.machines {
			x.setFailing(true)
			m.after("a failure in Consul")
			x.setFailing(false)
			x.consul.retire()
			x.use(x.konsul)
			m.after("moving " + x.name)
			x.asksServers = false
			x.setFailing(true)
			m.after("a failure in Konsul")
			x.setFailing(false)
		}
		m.allFound("the end of the import")
		require.Empty(t, m.resolve(m.consul.leader().Server, "db.service"), "the reason why lookups move first")

		for _, x := range slices.Backward(m.machines) {
			x.asksServers = true
			x.konsul.retire()
			x.use(x.consul)
			m.after("moving " + x.name + " back")
		}
		m.switchLookups(false)
	})
}

func TestMigrationOfAHostAtAnyMoment(t *testing.T) {
	testkit.Long(t)
	const leaseExpiry = 15 * time.Second
	for name, steps := range map[string]func(*migration, *migrant){
		"an import between the two agents": func(m *migration, x *migrant) {
			x.consul.retire()
			m.pass()
			x.use(x.konsul)
		},
		"during an import": func(m *migration, x *migrant) {
			m.beforeRead = func(path string) {
				if path == "/v1/catalog/nodes" {
					x.consul.retire()
					x.use(x.konsul)
				}
			}
		},
		"Consul keeps the stopped agent": func(m *migration, x *migrant) {
			x.consul.register("old")
			m.pass()
			x.consul.stop()
			x.use(x.konsul)
			m.after("Consul has not noticed")
			time.Sleep(leaseExpiry)
			require.Equal(m.t, []migrate.Key{{Key: x.name}}, m.pass().Moved.Keys)
			require.Empty(m.t, m.konsul.registered("old"))
		},
		"there and back between two imports": func(_ *migration, x *migrant) {
			x.consul.retire()
			x.use(x.konsul)
			x.konsul.retire()
			x.use(x.consul)
		},
		"back without leaving": func(m *migration, x *migrant) {
			x.consul.retire()
			x.use(x.konsul)
			x.konsul.register("new")
			x.konsul.stop()
			x.use(x.consul)
			m.after("the lease is still valid")
			time.Sleep(leaseExpiry)
			m.pass()
			require.Empty(m.t, m.konsul.registered("new"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, options{}, func(t *testing.T, f *fleet) {
				m := newMigration(t, f)
				m.switchLookups(true)
				steps(m, m.machines[0])
				m.after(name)
			})
		})
	}
}

func TestMigrationOfALock(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		m := newMigration(t, f)
		x := m.machines[0]
		old := x.consul.session()
		x.consul.Put("/v1/kv/leader?acquire="+old, "old").Want(200)
		require.EqualValues(t, 1, m.pass().Locked.Count)
		x.consul.Put("/v1/session/destroy/"+old, "").Want(200)
		require.Zero(t, m.pass().Locked.Count)

		x.consul.retire()
		x.use(x.konsul)
		session := x.konsul.session()
		x.konsul.Put("/v1/kv/leader?acquire="+session, "new").Want(200)
		m.consul.do("DELETE", "/v1/kv/leader", "").Want(200)
		m.pass()
		require.Contains(t, f.get("/v1/kv/leader"), session)
	})
}
