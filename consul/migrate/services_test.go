package migrate_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/migrate"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// webInstance has the fields that Consul sends. Its arguments are a status and further checks.
const webInstance = `[{
	"Node":{"ID":"40e4a748-2192-161a-0510-9bf59fe950b5","Node":"N1","Address":"10.0.0.1","Datacenter":"dc1",
		"TaggedAddresses":{"lan":"10.0.0.1"},"Meta":{"rack":"7"},"CreateIndex":5,"ModifyIndex":6},
	"Service":{"ID":"web","Service":"web","Tags":["a"],"Address":"","Meta":null,"Port":80,
	"Weights":{"Passing":10,"Warning":1},
		"EnableTagOverride":true,"Proxy":{"Mode":"","MeshGateway":{},"Expose":{}},"Connect":{},
		"PeerName":"","ModifyIndex":7},
	"Checks":[{"Node":"N1","CheckID":"serfHealth","Status":"passing","ServiceID":"","ServiceTags":[],"ModifyIndex":6},
		{"Node":"N1","CheckID":"service:web","Name":"up","Status":%q,
		"ServiceID":"web","ServiceName":"web","ServiceTags":["a"],
		"Type":"http","Interval":"10s","Timeout":"","ExposedPort":0,"Definition":{},"ModifyIndex":9}%s]}]`

// withCatalog runs a test of moveCatalog into an empty node.
func withCatalog(t *testing.T, test func(t *testing.T, m *move, konsul *apitest.Server)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		m, konsul := moveCatalog(t, apitest.NewLocal(t))
		test(t, m, konsul)
	})
}

// moveCatalog starts a Consul that has the key a, web on N1, db on n2, and the node idle.
func moveCatalog(t *testing.T, local *apitest.Local) (*move, *apitest.Server) {
	t.Helper()
	frontend := func(svc *service.Service) api.Frontend { return v1.Frontend(svc, v1.Config{Datacenter: "dc1"}) }
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{frontend}}, local, nil)
	cfg := client.Config{Addresses: []string{s.HTTP.URL}, HTTPClient: s.HTTP.Client()}
	to, err := client.New(cfg)
	require.NoError(t, err)
	catalog, err := migrate.CatalogOf(cfg)
	require.NoError(t, err)
	m := &move{t: t, from: newConsul(t), to: to}
	m.o.Catalog = catalog
	m.from.put("a", "1", 0)
	maps.Copy(m.from.documents, map[string]string{
		"catalog/nodes":      `[{"Node":"idle","Address":"10.0.0.3"}]`,
		"health/state/any":   `[{"Node":"idle","CheckID":"disk","Status":"warning"}]`,
		"catalog/services":   `{"consul":[],"web":[],"db":[]}`,
		"health/service/web": fmt.Sprintf(webInstance, "passing", ""),
		"health/service/db": `[{"Node":{"Node":"n2","Address":"10.0.0.2"},` +
			`"Service":{"ID":"db","Service":"db","Port":5432}}]`,
	})
	return m, s
}

type counts = migrate.Counts

// registers runs one pass and checks the numbers of instances and nodes.
func (m *move) registers(instances, nodes counts) migrate.Report {
	m.t.Helper()
	r, err := m.try(m.t.Context())
	require.NoError(m.t, err)
	require.Empty(m.t, r.Refused)
	require.Equal(m.t, []counts{instances, nodes}, []counts{r.Services, r.Nodes})
	return r
}

func read(s *apitest.Server, path string) string { return string(s.Get("/v1/" + path).Want(200).Body) }

func TestServices(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, konsul *apitest.Server) {
		m.o.DryRun = true
		m.registers(counts{Copied: 2}, counts{Copied: 3})
		require.JSONEq(t, "{}", read(konsul, "catalog/services"))
		m.o.DryRun = false
		r := m.registers(counts{Copied: 2}, counts{Copied: 3})
		require.Empty(t, r.LeftBehind)
		require.Empty(t, r.Unknown)
		require.Contains(t, read(konsul, "health/node/idle"), "warning")
		m.registers(counts{Unchanged: 2}, counts{Unchanged: 3})

		const maintenance = `,{"CheckID":"_node_maintenance","Status":"critical"},` +
			`{"CheckID":"_service_maintenance:web","Status":"critical","ServiceID":"web"}`
		m.from.documents["health/service/web"] = fmt.Sprintf(webInstance, "warning", maintenance)
		m.registers(counts{Copied: 1, Unchanged: 1}, counts{Copied: 1, Unchanged: 2})
		require.JSONEq(t, "[]", read(konsul, "health/service/web?passing"))
		m.from.documents["health/service/web"] = fmt.Sprintf(webInstance, "passing", "")
		m.registers(counts{Copied: 1, Unchanged: 1}, counts{Copied: 1, Unchanged: 2})
		require.Contains(t, read(konsul, "health/service/web?passing"), `"rack":"7"`)

		// The state file does not hide that Konsul has lost something.
		konsul.Put("/v1/catalog/deregister", `{"Node":"n2"}`).Want(200)
		m.registers(counts{Copied: 1, Unchanged: 1}, counts{Copied: 1, Unchanged: 2})

		// A node stays while it has an instance that was not copied.
		konsul.Put("/v1/catalog/register", `{"Node":"idle","Address":"10.0.0.3","Service":{"Service":"own"}}`).Want(200)
		m.from.documents["catalog/nodes"] = "[]"
		m.from.documents["health/service/db"] = "[]"
		m.registers(counts{Unchanged: 1, Gone: 1}, counts{Unchanged: 1, Gone: 2})
		m.o.Delete = true
		m.o.Prefix = "b"
		m.registers(counts{}, counts{})
		m.o.Prefix = ""
		m.registers(counts{Unchanged: 1, Deleted: 1}, counts{Unchanged: 1, Deleted: 1, Gone: 1})
		require.JSONEq(t, `{"own":[],"web":["a"]}`, read(konsul, "catalog/services"))
	})
}

func TestUnusualServicesAndNodesAreCopiedOrReported(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, konsul *apitest.Server) {
		m.o.Delete = true
		names := map[string][]string{"lost\xff": nil}
		for _, name := range []string{".", "..", "%2F ?#", "\u0531", "a//b", "tab\t"} {
			names[name] = nil
			m.from.documents["health/service/"+name] = fmt.Sprintf(`[
				{"Node":{"Node":"n","Address":"h"},"Service":{"ID":%[1]q,"Service":%[1]q}},
				{"Node":{"Node":%[1]q,"Address":"h"},"Service":{"ID":"i","Service":%[1]q}}]`, name)
		}
		list, _ := json.Marshal(names)
		m.from.documents["catalog/services"] = string(list)
		m.from.documents["health/service/lost\uFFFD"] = "[]"
		r, err := m.try(t.Context())
		require.NoError(t, err)
		refused := []string{
			"service lost\uFFFD", "service tab\t", "node a//b with its services", "service a//b of node n",
		}
		require.Equal(t, refused, namesIn(r.Refused), "%v", r.Refused)
		require.Equal(t, counts{Copied: 8}, r.Services)

		// The instances of "." and ".." stay, and do not prevent other deletions.
		m.from.version = older
		m.from.documents["health/service/\u0531"] = "[]"
		r, err = m.try(t.Context())
		require.NoError(t, err)
		require.Equal(t, counts{Unchanged: 2, Deleted: 2}, r.Services)
		require.JSONEq(t, `{".":[],"..":[],"%2F ?#":[]}`, read(konsul, "catalog/services"))
	})
}

// By default, a server on one of Consul's machines has the name of that machine's node.
func TestNoInstanceIsCopiedToAServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		local := apitest.NewLocal(t)
		for _, name := range []string{"n1", "idle"} {
			local.Apply0(&record.Node{Id: "id-" + name, Name: name, Address: "192.0.2.1", Member: true},
				command.Type_TYPE_NODE_SET)
		}
		m, konsul := moveCatalog(t, local)
		r, err := m.try(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"node n1 with its services"}, namesIn(r.Refused))
		require.Equal(t, counts{Copied: 1}, r.Services)
		require.JSONEq(t, "[]", read(konsul, "health/service/web"))
	})
}

func TestANodeWithANewName(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, konsul *apitest.Server) {
		m.o.Delete = true
		m.registers(counts{Copied: 2}, counts{Copied: 3})
		m.from.documents["health/service/web"] = strings.ReplaceAll(m.from.documents["health/service/web"], "N1", "a1")
		m.registers(counts{Copied: 1, Unchanged: 1, Deleted: 1}, counts{Copied: 1, Unchanged: 2, Deleted: 1})
		require.Contains(t, read(konsul, "health/service/web?passing"), `"Node":"a1"`)
	})
}

func TestServicesGoToTheNextServer(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, konsul *apitest.Server) {
		down := newConsul(t)
		down.Close()
		catalog, err := migrate.CatalogOf(client.Config{
			Addresses:  []string{down.URL, konsul.URL},
			HTTPClient: konsul.HTTP.Client(),
		})
		require.NoError(t, err)
		m.o.Catalog = catalog
		m.registers(counts{Copied: 2}, counts{Copied: 3})
	})
}

// The command line takes its advice and its notice about retries from a *client.Error.
func TestTheCatalogReportsFailuresLikeTheClient(t *testing.T) {
	withCatalog(t, func(t *testing.T, _ *move, konsul *apitest.Server) {
		down := newConsul(t)
		down.Close()
		var retried error
		catalog, err := migrate.CatalogOf(client.Config{
			Addresses: []string{down.URL}, HTTPClient: konsul.HTTP.Client(), OnRetry: func(err error) { retried = err },
		})
		require.NoError(t, err)
		_, err = catalog.HTTP.Post(down.URL, "application/json", strings.NewReader("{}"))
		require.ErrorAs(t, err, new(*client.Error))
		require.ErrorIs(t, retried, client.ErrUnreachable)
	})
}

func TestTheReportHasWhatIsLeftBehind(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, konsul *apitest.Server) {
		const proxy = `[{"Node":{"Node":"n2","Address":"10.0.0.2"},"Service":{"ID":%[1]q,"Service":%[1]q,"Kind":%q}}]`
		m.from.token = "secret"
		maps.Copy(m.from.documents, map[string]string{
			"acl/token/self":          `{"AccessorID":"1"}`,
			"catalog/service/consul":  `[{"ID":"s1","Datacenter":"east"}]`,
			"catalog/datacenters":     `["west","east"]`,
			"catalog/services":        `{"db":[],"db-proxy":[],"edge":[]}`,
			"health/service/db-proxy": fmt.Sprintf(proxy, "db-proxy", "connect-proxy"),
			"health/service/edge":     fmt.Sprintf(proxy, "edge", "mesh-gateway"),
			"query":                   `filtered [{"Name":"nearest"},{"ID":"secret","Service":{"Service":"db"}}]`,
			"session/list":            `[{"ID":"secret","Name":"leader","Node":"n2"}]`,
			"connect/intentions":      `[{"SourceName":"web","DestinationName":"db"}]`,
			"config/mesh":             `[{"Kind":"mesh"}]`,
			"config/service-defaults": `[{"Name":"db"}]`,
			"config/tcp-route":        "null",
			"config/jwt-provider":     "500 invalid config entry kind: jwt-provider",
			"peerings":                `[{"Name":"partner"}]`,
			"namespaces":              `[{"Name":"default"},{"Name":"team"}]`,
			"partitions":              "403 Permission denied",
		})
		r := m.registers(counts{Copied: 1}, counts{Copied: 2})
		require.JSONEq(t, `{"db":[]}`, read(konsul, "catalog/services"))
		names := func(list migrate.Named) string {
			var all []string
			for _, k := range list.Keys {
				all = append(all, k.Key)
			}
			return strings.Join(all, "; ")
		}
		got := map[string]string{}
		for kind, list := range r.LeftBehind {
			got[kind] = names(list)
		}
		require.Equal(t, map[string]string{
			"ACLs":                   "all tokens, roles and policies (--with-acl copies them)",
			"config entries":         "mesh; service-defaults/db",
			"intentions":             "web to db",
			"name of the datacenter": "east (set Konsul's option datacenter, which is dc1)",
			"namespaces":             "team",
			"other datacenters":      "west",
			"peerings":               "partner",
			"prepared queries":       "nearest; unnamed for service db",
			"proxies and gateways":   "db-proxy on n2; edge on n2",
			"sessions":               "leader on n2",
		}, got)
		require.Equal(t, "prepared queries; partitions", names(r.Unknown))
		require.False(t, r.Filtered)
	})
}

func TestTheReportHasChecksThatCannotRun(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, _ *apitest.Server) {
		const alias = `,{"Node":"N1","CheckID":"far","Status":"passing","ServiceID":"web","Type":"alias"}`
		m.from.documents["health/service/web"] = fmt.Sprintf(webInstance, "passing", alias)
		r := m.registers(counts{Copied: 2}, counts{Copied: 3})
		require.Equal(t, []string{"alias check of web on N1"},
			namesIn(r.LeftBehind["checks that no host agent can run"]))
	})
}

func TestTheReportWarnsOfMaintenance(t *testing.T) {
	withCatalog(t, func(t *testing.T, m *move, _ *apitest.Server) {
		const check = `,{"Node":"N1","CheckID":"_service_maintenance:web","Status":"critical","ServiceID":"web"}`
		m.from.documents["health/service/web"] = fmt.Sprintf(webInstance, "passing", check)
		r := m.registers(counts{Copied: 2}, counts{Copied: 3})
		const kind = "maintenance that ends if its host moves without `konsul host-agent import`"
		require.Equal(t, []string{"web on N1"}, namesIn(r.LeftBehind[kind]))
	})
}

// In each case Consul shows no nodes and services, although they are still registered.
func TestMissingDataIsNotDeleted(t *testing.T) {
	const self, servers = "acl/token/self", "catalog/service/consul"
	for name, c := range map[string]struct {
		token, path, response string
		wiped                 bool
		want                  string // part of the error; "" = the report is marked as filtered
	}{
		"no token":        {path: self, response: "403 ACL not found", want: "without a token"},
		"only the header": {path: self, response: "404 not found", want: "without a token"},
		"default token":   {path: self, response: `{"AccessorID":"1"}`, want: "without a token"},
		"anonymous token": {
			token:    "anonymous",
			path:     self,
			response: `{"AccessorID":"00000000-0000-0000-0000-000000000002"}`,
			want:     "without a token",
		},
		"deleted token":   {token: "old", path: self, response: "403 ACL not found", want: "ACL not found"},
		"hidden servers":  {token: "weak", path: servers, response: "filtered []", want: "may not read the servers"},
		"hidden services": {token: "weak", path: "catalog/services", response: "filtered {}"},
		"another Consul":  {path: servers, response: `[{"ID":"s9"}]`, want: "from another Consul"},
		"new Consul":      {path: servers, response: "[]", want: "from another Consul"},
		"lost data":       {wiped: true, want: "has lost data"},
		"failing Consul":  {path: "catalog/services", response: "500 No cluster leader", want: "No cluster leader"},
	} {
		t.Run(name, func(t *testing.T) {
			withCatalog(t, func(t *testing.T, m *move, _ *apitest.Server) {
				m.o.Delete = true
				m.registers(counts{Copied: 2}, counts{Copied: 3})
				whole := m.from
				m.from = newConsul(t)
				m.from.token = c.token
				m.from.documents[c.path] = c.response
				if !c.wiped {
					m.from.put("a", "1", 0)
				}
				r, err := m.try(t.Context())
				if c.want == "" {
					require.True(t, r.Filtered)
				} else {
					require.ErrorContains(t, err, c.want)
				}
				m.has("a=1#0")

				m.from = whole
				m.from.documents[servers] = `[{"ID":"s2"},{"ID":"s3"}]` // one was replaced
				m.registers(counts{Unchanged: 2}, counts{Unchanged: 3})
			})
		})
	}
}

func TestARefusedPassIsNotTheFirst(t *testing.T) {
	m := newMove(t)
	m.from.documents["acl/token/self"] = `{"AccessorID":"1"}`
	m.from.put("a", "1", 0)
	m.put("a", "old")
	_, err := m.try(t.Context())
	require.ErrorContains(t, err, "CONSUL_HTTP_TOKEN")
	m.from.token = "secret"
	m.pass("1 copied")
}
