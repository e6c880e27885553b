package hostagent_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/consul"
	"github.com/neogan74/konsul/consul/hostagent"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/registry/reconcile"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fleet is a cluster of servers, named server0 and so on, and its hosts. It runs in a bubble.
type fleet struct {
	t *testing.T
	options
	cluster *clustertest.Cluster
	servers []atomic.Pointer[server]
	hosts   int
	admin   string // secret of a management token
}

type options struct {
	servers int // default 1
	acl     bool
	rate    int    // api.Config.ClientRate of the servers
	quota   uint64 // of the registry
	minFree *int64 // raftstore.Config.MinFreeSpace at each start of a server
	// scripts runs the test alone: until its exec, a child holds the file locks of all tests.
	scripts bool
}

type server struct {
	*apitest.Server
	stop func()
}

// run runs a test with a new fleet.
func run(t *testing.T, o options, test func(*testing.T, *fleet)) {
	t.Helper()
	if !o.scripts {
		t.Parallel()
	}
	bubble.Serial(t, func(t *testing.T) { test(t, newFleet(t, o)) })
}

func newFleet(t *testing.T, o options) *fleet {
	t.Helper()
	f := &fleet{t: t, options: o, servers: make([]atomic.Pointer[server], max(o.servers, 1))}
	f.cluster = clustertest.Started(t, clustertest.Options{Nodes: len(f.servers), Store: func(cfg *raftstore.Config) {
		cfg.RegistryQuota = o.quota
		if o.minFree != nil {
			cfg.MinFreeSpace = *o.minFree
		}
	}})
	if o.acl {
		f.admin, _ = f.tokenWith(acl.Management, 0)
	}
	f.startServers()
	return f
}

// startServers starts the servers that do not run.
func (f *fleet) startServers() {
	for i, n := range f.cluster.Nodes {
		if n.Store == nil {
			n.Start()
		} else if f.servers[i].Load() != nil {
			continue
		}
		reconcilers := reconcile.Start(n.Store, reconcile.Config{Name: fmt.Sprint("server", i)}, hclog.NewNullLogger())
		s := apitest.Start(f.t, apitest.Config{
			Service: service.Config{
				ACL:              f.acl,
				RegistrationWait: time.Minute,
				Backups:          backups.Config{SpoolDir: f.t.TempDir()},
			},
			HTTP:   api.Config{ClientRate: f.rate},
			Routes: func(svc *service.Service) []api.Route { return consul.HostRoutes(svc, "east", "") },
			Frontends: []apitest.Frontend{
				func(svc *service.Service) api.Frontend { return v1.Frontend(svc, v1.Config{Datacenter: "east"}) },
			},
		}, service.NodeOf(n.Store), n.Manager)
		stop := sync.OnceFunc(func() {
			_ = s.HTTP.Config.Close()
			s.Drain()
			reconcilers.Close()
			n.Stop()
		})
		f.t.Cleanup(stop)
		f.servers[i].Store(&server{s, stop})
	}
}

func (f *fleet) stopServers(nodes ...*clustertest.Node) {
	for _, n := range nodes {
		f.servers[slices.Index(f.cluster.Nodes, n)].Load().stop()
	}
}

// do sends a request to the leader with the management token.
func (f *fleet) do(method, target, body string) *apitest.Response {
	f.t.Helper()
	return f.leader().Do(method, target, body, as(f.admin)...)
}

func (f *fleet) leader() *server {
	return f.servers[slices.Index(f.cluster.Nodes, f.cluster.Leader())].Load()
}

func (f *fleet) get(target string) string {
	f.t.Helper()
	return string(f.do("GET", target, "").Want(200).Body)
}

// as returns the header for a token; "" = none.
func as(secret string) []string {
	if secret == "" {
		return nil
	}
	return []string{"Authorization", "Bearer " + secret}
}

func decode[T any](t *testing.T, body string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(body), &v), body)
	return v
}

type check struct{ CheckID, Status, Output, Type string }

type entry struct {
	Node    struct{ Node, Address string }
	Service struct {
		ID, Address string
		Port        int
	}
	Checks []check
}

func names(entries []entry) string {
	var all []string
	for _, e := range entries {
		all = append(all, e.Node.Node+"/"+e.Service.ID)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func (f *fleet) entries(name string) []entry {
	f.t.Helper()
	return decode[[]entry](f.t, f.get("/v1/health/service/"+name))
}

// registered returns the instances of a service in the registry, each as node/id.
func (f *fleet) registered(name string) string { f.t.Helper(); return names(f.entries(name)) }

// passing is registered for the instances in discovery.
func (f *fleet) passing(name string) string {
	f.t.Helper()
	return names(decode[[]entry](f.t, f.get("/v1/health/service/"+name+"?passing")))
}

// check returns a check in the registry; it is zero if there is none.
func (f *fleet) check(node, id string) check {
	f.t.Helper()
	for _, c := range decode[[]check](f.t, f.get("/v1/health/node/"+node)) {
		if c.CheckID == id {
			return c
		}
	}
	return check{}
}

func (f *fleet) hasSession(id string) bool {
	f.t.Helper()
	return strings.Contains(f.get("/v1/session/info/"+id), id)
}

// watch follows a path with blocking queries. The function returns the names of each response.
func (f *fleet) watch(target string) func() []string {
	ctx, cancel := context.WithCancel(f.t.Context())
	s, result := f.leader(), make(chan []string, 1)
	go func() {
		var seen []string
		for index := "0"; ; {
			resp, err := s.HTTP.Client().Do(s.Request("GET", target+"&index="+index, nil).WithContext(ctx))
			if err != nil {
				result <- slices.Compact(seen)
				return
			}
			var entries []entry
			if json.NewDecoder(resp.Body).Decode(&entries) == nil {
				seen, index = append(seen, names(entries)), resp.Header.Get("X-Consul-Index")
			}
			_ = resp.Body.Close()
		}
	}()
	bubble.Tick()
	return func() []string { bubble.Tick(); cancel(); return <-result }
}

func (f *fleet) changeACL(m *command.Acl) {
	f.t.Helper()
	res, err := f.cluster.Leader().Store.Apply(f.t.Context(), raftstore.Own("test", m))
	require.NoError(f.t, err)
	require.Equal(f.t, command.Result_OK, res.Code)
}

func (f *fleet) tokenWith(policy string, ttl time.Duration) (secret, id string) {
	secret, hash := acl.NewSecret()
	id = rand.Text()
	f.changeACL(&command.Acl{
		Step:     command.Acl_CREATE_TOKEN,
		Id:       id,
		Policies: []string{policy},
		Sha256:   hash[:],
		Ttl:      int64(ttl),
	})
	return secret, id
}

// token creates a token with rules in JSON, which lives for ttl; 0 = for ever.
func (f *fleet) token(rules string, ttl time.Duration) (secret, id string) {
	policy := rand.Text()
	f.changeACL(&command.Acl{Step: command.Acl_SET_POLICY, Id: policy, Rules: rules})
	return f.tokenWith(policy, ttl)
}

// host is a machine with an agent. The embedded server sends requests to that agent.
type host struct {
	apitest.Server
	f        *fleet
	cfg      hostagent.Config
	settings hostagent.Settings
	agent    *hostagent.Agent // nil while it is stopped

	network *http.Transport
	cut     atomic.Bool // its packets to the servers are lost
	// renewalDelay is added to each renewal on its way to a server, as a time.Duration.
	renewalDelay atomic.Int64

	mu   sync.Mutex
	sent []exchange
	log  strings.Builder
}

// exchange is a request of the agent itself, and the body of its response.
type exchange struct{ request, response string }

// newHost returns a host whose agent does not run yet. The first has the address 192.0.2.1.
func (f *fleet) newHost(name string) *host {
	f.hosts++
	h := &host{
		Server:   *f.servers[0].Load().Server,
		f:        f,
		settings: hostagent.Settings{Definitions: new(v1.Definitions)},
	}
	h.cfg = hostagent.Config{
		Name:    name,
		Address: fmt.Sprint("192.0.2.", f.hosts),
		DataDir: filepath.Join(f.t.TempDir(), "data"),
	}
	h.cfg.ReadSettings = func() (hostagent.Settings, error) { return h.settings, nil }
	h.cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &h.log, Mutex: &h.mu})
	h.cfg.Servers.HTTPClient = &http.Client{Transport: h}
	for i := range f.servers {
		h.cfg.Servers.Addresses = append(h.cfg.Servers.Addresses, fmt.Sprintf("10.0.0.%d:8500", i))
	}
	from := bubble.Network{From: h.cfg.Address}
	h.network = &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		s := f.servers[netip.MustParseAddrPort(addr).Addr().As4()[3]].Load()
		return from.DialContext(ctx, network, s.HTTP.Listener.Addr().String())
	}}
	return h
}

// startHost starts a host. With tokens, its agent has one for this host only.
func (f *fleet) startHost(name string) *host {
	f.t.Helper()
	h := f.newHost(name)
	if f.acl {
		h.settings.Tokens.Agent, _ = f.token(fmt.Sprintf(`{"hosts":{%q:"write"}}`, name), 0)
	}
	return h.start()
}

func (h *host) tryStart() (err error) {
	h.cfg.HTTP, h.cfg.Metrics = []net.Listener{bubble.Listen(h.f.t)}, prometheus.NewRegistry()
	h.URL = "http://" + h.cfg.HTTP[0].Addr().String()
	h.agent, err = hostagent.Start(h.cfg, h.settings)
	h.f.t.Cleanup(h.stop)
	return err
}

func (h *host) start() *host {
	h.f.t.Helper()
	require.NoError(h.f.t, h.tryStart())
	return h
}

func (h *host) file() string { return filepath.Join(h.cfg.DataDir, "host.json") }

func (h *host) stop() {
	if h.agent == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	require.NoError(h.f.t, h.agent.Close(ctx))
	h.agent = nil
	require.NoError(h.f.t, os.Chtimes(h.file(), time.Time{}, time.Now())) // the kernel has the real time
}

// kill stops the agent, and leaves its file as it is now.
func (h *host) kill() {
	bubble.Tick()
	content, err := os.ReadFile(h.file())
	require.NoError(h.f.t, err)
	info, err := os.Stat(h.file())
	require.NoError(h.f.t, err)
	h.stop()
	require.NoError(h.f.t, os.WriteFile(h.file(), content, 0o600))
	modified := info.ModTime()
	if modified.After(time.Now()) { // the kernel has set the real time
		modified = time.Now()
	}
	require.NoError(h.f.t, os.Chtimes(h.file(), time.Time{}, modified))
}

// RoundTrip sends the requests of the agent.
func (h *host) RoundTrip(r *http.Request) (*http.Response, error) {
	if h.cut.Load() {
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	}
	if postmethod.Decode(r).Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/hosts/") {
		if err := sleep.For(r.Context(), time.Duration(h.renewalDelay.Load())); err != nil {
			return nil, err
		}
	}
	resp, err := h.network.RoundTrip(r)
	if err != nil || strings.HasPrefix(r.URL.Path, "/v1") {
		return resp, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sent = append(h.sent, exchange{postmethod.Decode(r).Method + " " + r.URL.Path, string(body)})
	copied := *resp
	copied.Body = io.NopCloser(bytes.NewReader(body))
	return &copied, nil
}

func (h *host) CloseIdleConnections() { h.network.CloseIdleConnections() }

// traffic returns the exchanges since the last call.
func (h *host) traffic() (all []exchange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, h.sent = h.sent, nil
	return all
}

func (h *host) logged() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.String()
}

// put sends a request below /v1/agent, which must succeed.
func (h *host) put(path, body string, header ...string) {
	h.f.t.Helper()
	h.Put("/v1/agent/"+path, body, header...).Want(200)
}

func (h *host) get(target string, header ...string) string {
	h.f.t.Helper()
	return string(h.Get(target, header...).Want(200).Body)
}

// register registers a service with a passing check, service:NAME, whose TTL is an hour.
func (h *host) register(name string, header ...string) {
	h.f.t.Helper()
	h.put("service/register", definition(name, 80), header...)
}

func definition(name string, port int) string {
	return fmt.Sprintf(`{"Name":%q,"Port":%d,"Check":{"TTL":"1h","Status":"passing"}}`, name, port)
}

func (h *host) session() string {
	h.f.t.Helper()
	return h.Put("/v1/session/create", "").Want(200).String("ID")
}

// metric returns the value of a gauge as text.
func (h *host) metric(name string) string {
	h.f.t.Helper()
	_, rest, _ := strings.Cut(h.get("/v1/agent/metrics?format=prometheus", as(h.f.admin)...), "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// define sets the definitions for the next start or reload to those of a file in HCL.
func (h *host) define(text string) *host {
	h.f.t.Helper()
	dir := h.f.t.TempDir()
	require.NoError(h.f.t, os.WriteFile(filepath.Join(dir, "services.hcl"), []byte(text), 0o600))
	var err error
	h.settings.Definitions, err = v1.LoadDefinitions(dir, true)
	require.NoError(h.f.t, err)
	return h
}

func (h *host) reload() error {
	defer bubble.Tick()
	_, err := h.agent.Reload(h.f.t.Context())
	return err
}
