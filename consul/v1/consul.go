// Package v1 serves the HTTP API of HashiCorp Consul under /v1, so that programs written for
// Consul run unchanged. It translates requests to the state that the native API (package api) reads
// and writes, and has no state of its own. docs/reference/consul.md has the contract.
//
// This package is not meant for other modules: its API may change in any release.
package v1

import (
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// Config configures the surface.
type Config struct {
	// Datacenter is the name that clients may ask for. Default dc1.
	Datacenter string
	// MinSessionTTL is the minimum TTL of a session that is created through /v1. Default 10 s.
	MinSessionTTL time.Duration
	// Version and Revision are the program's version and its commit.
	Version, Revision string
	// DNSDomain is the domain of the node's DNS names.
	DNSDomain string
	// Gatherer has the node's metrics; nil = none.
	Gatherer prometheus.Gatherer
}

// surface is the surface of one node.
type surface struct {
	svc *service.Service
	cfg Config
	// datacenter replaces cfg.Datacenter.
	datacenter func() string
	// The turns for the first and the second attempts of filters; see filter.go.
	usualFilters, costlyFilters *fair.Pool
}

// Surface returns the API for api.New.
func Surface(svc *service.Service, cfg Config) api.Surface {
	return describeSurface(newSurface(svc, cfg).endpoints())
}

func describeSurface(routes []api.Route) api.Surface {
	return api.Surface{Prefix: "/v1", Routes: routes, Fallback: &unknownEndpoint, Error: sendError, Secret: secretOf, Stale: wantsStale, LoosePaths: true}
}

func newSurface(svc *service.Service, cfg Config) *surface {
	if cfg.Datacenter == "" {
		cfg.Datacenter = "dc1"
	}
	if cfg.MinSessionTTL == 0 {
		cfg.MinSessionTTL = 10 * time.Second
	}
	if cfg.Gatherer == nil {
		cfg.Gatherer = prometheus.Gatherers{}
	}
	return &surface{
		svc: svc, cfg: cfg, datacenter: func() string { return cfg.Datacenter },
		usualFilters: fair.NewPool(int64(runtime.GOMAXPROCS(0))), costlyFilters: fair.NewPool(1),
	}
}

// addRoute adds an endpoint.
type addRoute func(method, pattern string, p permission.Permission, serve func(*call) error)

// forAgent adds an endpoint that needs a level on the server or host agent that serves it.
func (add addRoute) forAgent(method, pattern string, level acl.Level, serve func(*call) error) {
	add(method, pattern, permission.OnEach(level, acl.Agents), func(c *call) error {
		if err := c.registry().RequireAgent(c.Context(), c.Caller(), level); err != nil {
			return err
		}
		return serve(c)
	})
}

func (f *surface) adder(all *[]api.Route) addRoute {
	return func(method, pattern string, p permission.Permission, serve func(*call) error) {
		*all = append(*all, api.Route{Method: method, Pattern: pattern, Permission: p, Serve: f.with(serve), Denied: f.denied(method, pattern)})
	}
}

func (f *surface) endpoints() []api.Route {
	var all []api.Route
	add := f.adder(&all)
	add(http.MethodGet, "/kv/{key}", permission.OnEach(acl.List, acl.Keys), withKey((*call).kvGet))
	add(http.MethodPut, "/kv/{key}", permission.OnEach(acl.Write, acl.Keys), withKey((*call).kvPut))
	add(http.MethodDelete, "/kv/{key}", permission.OnEach(acl.Write, acl.Keys), withKey((*call).kvDelete))
	add(http.MethodPut, "/txn", permission.OnEach(acl.Read, acl.Keys, acl.Services, acl.Nodes), (*call).txn)
	add(http.MethodGet, "/status/leader", permission.Open, (*call).statusLeader)
	add(http.MethodGet, "/status/peers", permission.Open, (*call).statusPeers)
	add(http.MethodGet, "/operator/raft/configuration", permission.On(acl.Cluster, acl.Read), (*call).raftConfiguration)
	add(http.MethodDelete, "/operator/raft/peer", permission.On(acl.Cluster, acl.Write), (*call).raftRemove)
	add(http.MethodPost, "/operator/raft/transfer-leader", permission.On(acl.Cluster, acl.Write), (*call).raftTransfer)
	add(http.MethodGet, "/operator/autopilot/health", permission.On(acl.Cluster, acl.Read), (*call).autopilotHealth)
	add(http.MethodGet, "/snapshot", permission.On(acl.Data, acl.Read), (*call).snapshotGet)
	all[len(all)-1].Downloads = true
	all[len(all)-1].Backup = true
	add(http.MethodPut, "/snapshot", permission.On(acl.Data, acl.Write), (*call).snapshotPut)
	add(http.MethodGet, "/acl/token/self", permission.Open, (*call).aclSelf)
	add(http.MethodPut, "/acl/bootstrap", permission.Open, (*call).aclBootstrap)
	f.addCatalog(add)
	f.addSessions(add)
	return all
}

// addCatalog adds the endpoints for nodes, services and checks.
func (f *surface) addCatalog(add addRoute) {
	nodes := permission.OnEach(acl.Read, acl.Nodes)
	services, named := permission.OnEach(acl.Read, acl.Services), permission.OnNamed(acl.Services, acl.Read)
	add.forAgent(http.MethodGet, "/agent/self", acl.Read, (*call).agentSelf)
	add.forAgent(http.MethodGet, "/agent/metrics", acl.Read, (*call).agentMetrics)
	add(http.MethodGet, "/agent/members", nodes, (*call).agentMembers)
	f.addAgent(add)
	add(http.MethodGet, "/catalog/datacenters", permission.Open, (*call).catalogDatacenters)
	add(http.MethodGet, "/catalog/nodes", nodes, (*call).catalogNodes)
	add(http.MethodGet, "/catalog/node/{node}", nodes, (*call).catalogNode)
	add(http.MethodGet, "/catalog/node-services/{node}", nodes, (*call).catalogNodeServices)
	add(http.MethodGet, "/catalog/services", services, (*call).catalogServices)
	add(http.MethodGet, "/catalog/service/{name}", named, (*call).catalogService)
	add(http.MethodGet, "/health/node/{node}", nodes, (*call).healthNode)
	add(http.MethodGet, "/health/state/{state}", nodes, (*call).healthState)
	add(http.MethodGet, "/health/checks/{name}", named, (*call).healthChecks)
	add(http.MethodGet, "/health/service/{name}", named, (*call).healthService)
	add(http.MethodPut, "/catalog/register", permission.OnEach(acl.Write, acl.Services, acl.Nodes), (*call).catalogRegister)
	add(http.MethodPut, "/catalog/deregister", permission.OnEach(acl.Write, acl.Services, acl.Nodes), (*call).catalogDeregister)
}

// addAgent adds the endpoints for the services and checks of this node. Their names are in bodies
// and in the state, so the operations check the permissions for them.
func (f *surface) addAgent(add addRoute) {
	readCheck, writeCheck := permission.OnEach(acl.Read, acl.Services, acl.Nodes), permission.OnEach(acl.Write, acl.Services, acl.Nodes)
	write, checks := permission.OnEach(acl.Write, acl.Services), permission.On(acl.Checks, acl.Write)
	read := permission.OnEach(acl.Read, acl.Services)
	add(http.MethodGet, "/agent/services", read, (*call).agentServices)
	add(http.MethodGet, "/agent/service/{service}", read, (*call).agentService)
	add(http.MethodGet, "/agent/checks", readCheck, (*call).agentChecks)
	add(http.MethodGet, "/agent/health/service/id/{service}", read, (*call).agentHealthByID)
	add(http.MethodGet, "/agent/health/service/name/{name}", read, (*call).agentHealthByName)
	add(http.MethodPut, "/agent/service/register", write, (*call).serviceRegister)
	add(http.MethodPut, "/agent/service/deregister/{service}", write, (*call).serviceDeregister)
	add(http.MethodPut, "/agent/service/maintenance/{service}", write, (*call).serviceMaintenance)
	add(http.MethodPut, "/agent/maintenance", checks, (*call).nodeMaintenance)
	add(http.MethodPut, "/agent/check/register", writeCheck, (*call).checkRegister)
	add(http.MethodPut, "/agent/check/deregister/{check}", writeCheck, (*call).checkDeregister)
	add(http.MethodPut, "/agent/check/pass/{check}", writeCheck, checkStatus(record.Status_PASSING))
	add(http.MethodPut, "/agent/check/warn/{check}", writeCheck, checkStatus(record.Status_WARNING))
	add(http.MethodPut, "/agent/check/fail/{check}", writeCheck, checkStatus(record.Status_CRITICAL))
	add(http.MethodPut, "/agent/check/update/{check}", writeCheck, (*call).checkUpdate)
}

// addSessions adds the endpoints for sessions and user events.
func (f *surface) addSessions(add addRoute) {
	read, write := permission.OnSessions(acl.Read), permission.OnSessions(acl.Write)
	add(http.MethodPut, "/session/create", write, (*call).sessionCreate)
	add(http.MethodPut, "/session/destroy/{session}", write, (*call).sessionDestroy)
	add(http.MethodPut, "/session/renew/{session}", write, (*call).sessionRenew)
	add(http.MethodGet, "/session/info/{session}", read, (*call).sessionInfo)
	add(http.MethodGet, "/session/node/{node}", read, (*call).sessionList)
	add(http.MethodGet, "/session/list", read, (*call).sessionList)
	add(http.MethodPut, "/event/fire/{event}", permission.OnEach(acl.Write, acl.Events), (*call).eventFire)
	add(http.MethodGet, "/event/list", permission.OnEach(acl.Read, acl.Events), (*call).eventList)
}

// secretOf returns the secret of a request, which may have it in Konsul's or Consul's ways.
func secretOf(r *http.Request) string {
	if v := r.Header.Get("X-Consul-Token"); v != "" {
		return v
	}
	if secret := api.HeaderSecret(r.Header); secret != "" {
		return secret
	}
	if strings.Contains(r.URL.RawQuery, "token=") {
		return r.URL.Query().Get("token")
	}
	return ""
}

func wantsStale(r *api.Request) bool {
	u := r.HTTP().URL
	return strings.Contains(u.RawQuery, "stale") && u.Query().Has("stale")
}
