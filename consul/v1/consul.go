// Package v1 serves the HTTP API of HashiCorp Consul under /v1, so that programs written for Consul
// run unchanged. It translates requests to the operations of service and consul/catalog, and has no
// state of its own. docs/consul.md has the contract.
//
// This package is not meant for other modules: its API may change in any release.
package v1

import (
	"cmp"
	"context"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// Config configures the frontend.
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
	// Probe is that of a server's catalog.Agent.
	Probe catalog.Probe
}

// node has what the endpoints of both servers and host agents ask about the process that serves
// them. Package service describes the methods.
type node interface {
	Leader() service.Leader
	Reached(ctx context.Context, index uint64) (bool, error)
	Pause(ctx context.Context, c *service.Caller, d time.Duration) error
	AwaitOwnNode(ctx context.Context)
}

// frontend has the parts that all endpoints share.
type frontend struct {
	node   node
	reader *registry.Reader
	agent  *catalog.Agent
	routes []api.Route
	cfg    Config
	// datacenter replaces cfg.Datacenter.
	datacenter func() string
	// The worker slots for the first and the second attempts of filters; see filter.go.
	usualFilters, costlyFilters *fair.Pool
}

func (f *frontend) describe() api.Frontend {
	return api.Frontend{
		Prefix:     "/v1",
		Routes:     f.routes,
		Fallback:   &unknownEndpoint,
		Error:      sendError,
		Secret:     secretOf,
		Stale:      wantsStale,
		LoosePaths: true,
	}
}

func newFrontend(n node, reader *registry.Reader, agent *catalog.Agent, cfg Config) *frontend {
	cfg.Datacenter = cmp.Or(cfg.Datacenter, "dc1")
	cfg.MinSessionTTL = cmp.Or(cfg.MinSessionTTL, 10*time.Second)
	if cfg.Gatherer == nil {
		cfg.Gatherer = prometheus.Gatherers{}
	}
	return &frontend{
		node: n, reader: reader, agent: agent, cfg: cfg, datacenter: func() string { return cfg.Datacenter },
		usualFilters: fair.NewPool(int64(runtime.GOMAXPROCS(0))), costlyFilters: fair.NewPool(1),
	}
}

// add adds an endpoint. The result is valid until the next call.
func (f *frontend) add(method, pattern string, p permission.Permission, serve func(*call) error) *api.Route {
	f.routes = append(f.routes, api.Route{
		Method:     method,
		Pattern:    pattern,
		Permission: p,
		Serve:      f.with(api.Endpoint{Method: method, Pattern: pattern}, serve),
		Denied:     f.denied(method, pattern),
	})
	return &f.routes[len(f.routes)-1]
}

// addForAgent adds a GET that needs read access to the server or host agent that serves it.
func (f *frontend) addForAgent(pattern string, serve func(*call) error) {
	f.add(http.MethodGet, pattern, permission.OnEach(acl.Read, acl.Agents), func(c *call) error {
		if err := f.agent.RequireAgent(c.Context(), c.Caller(), acl.Read); err != nil {
			return err
		}
		return serve(c)
	})
}

// addAgent adds the endpoints for the services and checks of this node. Their names are in bodies
// and in the state, so the operations check the permissions for them.
func (f *frontend) addAgent() {
	readCheck := permission.OnEach(acl.Read, acl.Services, acl.Nodes)
	writeCheck := permission.OnEach(acl.Write, acl.Services, acl.Nodes)
	write := permission.OnEach(acl.Write, acl.Services)
	checks := permission.On(acl.Checks, acl.Write)
	read := permission.OnEach(acl.Read, acl.Services)
	f.addForAgent("/agent/metrics", (*call).agentMetrics)
	f.add(http.MethodGet, "/agent/services", read, (*call).agentServices)
	f.add(http.MethodGet, "/agent/service/{service}", read, (*call).agentService)
	f.add(http.MethodGet, "/agent/checks", readCheck, (*call).agentChecks)
	f.add(http.MethodGet, "/agent/health/service/id/{service}", read, (*call).agentHealthByID)
	f.add(http.MethodGet, "/agent/health/service/name/{name}", read, (*call).agentHealthByName)
	f.add(http.MethodPut, "/agent/service/register", write, (*call).serviceRegister)
	f.add(http.MethodPut, "/agent/service/deregister/{service}", write, (*call).serviceDeregister)
	f.add(http.MethodPut, "/agent/service/maintenance/{service}", write, (*call).serviceMaintenance)
	f.add(http.MethodPut, "/agent/maintenance", checks, (*call).nodeMaintenance)
	f.add(http.MethodPut, "/agent/check/register", writeCheck, (*call).checkRegister)
	f.add(http.MethodPut, "/agent/check/deregister/{check}", writeCheck, (*call).checkDeregister)
	f.add(http.MethodPut, "/agent/check/pass/{check}", writeCheck, checkStatus(record.Status_PASSING))
	f.add(http.MethodPut, "/agent/check/warn/{check}", writeCheck, checkStatus(record.Status_WARNING))
	f.add(http.MethodPut, "/agent/check/fail/{check}", writeCheck, checkStatus(record.Status_CRITICAL))
	f.add(http.MethodPut, "/agent/check/update/{check}", writeCheck, (*call).checkUpdate)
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
	return strings.Contains(u.RawQuery, "stale") && enabled(u.Query(), "stale")
}
