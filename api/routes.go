package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/go-chi/chi/v5"

	"github.com/neogan74/konsul/internal/acl"
)

// route is one endpoint.
type route struct {
	method  string
	pattern string
	serve   func(*call) error
	needs   need // what the token must allow
	// exempt from the limit on concurrent requests: health and metrics must work on an overloaded node.
	exempt bool
	// reads: it changes nothing, although it is no GET.
	reads  bool
	writes bool // set by Server.route
	// surface is what the route belongs to; nil: this API.
	surface *Surface

	metrics *routeMetrics
}

// router has the routes of the API.
type router struct {
	mux  *chi.Mux // every route but the keys'
	keys []keyRoutes
	// paramPrefixes has what precedes the parameter in each pattern of a surface. None has an encoded byte.
	paramPrefixes []string
	// for paths without a route, and for wrong methods
	notFound, notAllowed *route
}

// keyRoutes are the routes for one key: /kv/{key}, and /v1/kv/{key} of a Surface.
type keyRoutes struct {
	prefix   string // of the path, before the key
	byMethod map[string]*route
}

const keyPrefix = "/kv/"

// forKey returns the routes for one key that a path belongs to, and the key: the rest of the path, percent-decoded
// once, which is what net/url keeps in Path. The prefix must not be encoded: "/kv%2Fa" is not a key.
func (rt *router) forKey(u *url.URL) (of *keyRoutes, key string) {
	raw := u.RawPath
	if raw == "" {
		raw = u.Path
	}
	for i := range rt.keys {
		of := &rt.keys[i]
		if strings.HasPrefix(raw, of.prefix) && strings.HasPrefix(u.Path, of.prefix) {
			return of, u.Path[len(of.prefix):]
		}
	}
	return nil, ""
}

// escapeRest returns the request with the slashes encoded that belong to a parameter, see Endpoint.Pattern. Wildcards
// of the mux would not do: GET /service/{id} would also match /service/deregister/{id}, which must answer 405.
func (rt *router) escapeRest(r *http.Request) *http.Request {
	path, longest := cmp.Or(r.URL.RawPath, r.URL.Path), ""
	for _, before := range rt.paramPrefixes {
		if len(before) > len(longest) && strings.HasPrefix(path, before) {
			longest = before
		}
	}
	if longest == "" || !strings.Contains(path[len(longest):], "/") {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.RawPath = longest + url.PathEscape(r.URL.Path[len(longest):])
	return r
}

func (s *Server) routes() {
	key := func(method string, serve func(*call) error, l acl.Level) *route {
		return s.route(route{method: method, pattern: "/kv/{key}", serve: serve, needs: onNamed(acl.Keys, l)})
	}
	open := need{scope: nothing}
	monitoring := on(acl.Cluster, acl.Read)
	if s.cfg.MetricsPublic {
		monitoring = open
	}
	s.router.keys = []keyRoutes{{keyPrefix, map[string]*route{
		http.MethodGet:    key(http.MethodGet, (*call).kvGet, acl.Read),
		http.MethodPut:    key(http.MethodPut, (*call).kvPut, acl.Write),
		http.MethodPost:   key(http.MethodPost, (*call).kvPut, acl.Write),
		http.MethodDelete: key(http.MethodDelete, (*call).kvDelete, acl.Write),
	}}}
	table := []route{
		{method: http.MethodGet, pattern: "/", serve: (*call).welcome, needs: open, exempt: true},
		{method: http.MethodGet, pattern: "/kv", serve: (*call).kvList, needs: onEach(acl.List, acl.Keys)},
		{method: http.MethodDelete, pattern: "/kv", serve: (*call).kvDeletePrefix, needs: onEach(acl.Write, acl.Keys)},
		{method: http.MethodPost, pattern: "/batch/set", serve: (*call).batchSet, needs: onEach(acl.Write, acl.Keys)},
		{method: http.MethodPost, pattern: "/batch/get", reads: true, serve: (*call).batchGet, needs: onEach(acl.Read, acl.Keys)},
		{method: http.MethodPost, pattern: "/batch/delete", serve: (*call).batchDelete, needs: onEach(acl.Write, acl.Keys)},
		{method: http.MethodPost, pattern: "/txn", serve: (*call).txn, needs: onEach(acl.Read, acl.Keys)},
		{method: http.MethodGet, pattern: "/watch", serve: (*call).watch, needs: onEach(acl.Read, acl.Keys, acl.Services)},
		{method: http.MethodGet, pattern: "/export", serve: (*call).export, needs: onEach(acl.Read, acl.Keys, acl.Services)},
		{method: http.MethodPost, pattern: "/import", serve: (*call).importData, needs: on(acl.Data, acl.Write)},
		{method: http.MethodGet, pattern: "/services", serve: (*call).serviceList, needs: onEach(acl.List, acl.Services)},
		{method: http.MethodGet, pattern: "/services/{name}", serve: (*call).serviceGet, needs: onNamed(acl.Services, acl.Read)},
		{method: http.MethodPut, pattern: "/services/{name}", serve: (*call).serviceRegister, needs: onNamed(acl.Services, acl.Write)},
		{method: http.MethodDelete, pattern: "/services/{name}", serve: (*call).serviceDeregister, needs: onNamed(acl.Services, acl.Write)},
		{method: http.MethodPut, pattern: "/services/{name}/heartbeat", serve: (*call).serviceHeartbeat, needs: onNamed(acl.Services, acl.Write)},
		{method: http.MethodGet, pattern: "/services/{name}/checks", serve: (*call).serviceChecks, needs: onNamed(acl.Services, acl.Read)},
		{method: http.MethodPut, pattern: "/services/{name}/checks/{check}", serve: (*call).serviceCheckUpdate, needs: onNamed(acl.Services, acl.Write)},
		{method: http.MethodGet, pattern: "/checks", serve: (*call).checkList, needs: on(acl.Checks, acl.Read)},
		{method: http.MethodPut, pattern: "/checks/{check}", serve: (*call).checkRegister, needs: on(acl.Checks, acl.Write)},
		{method: http.MethodDelete, pattern: "/checks/{check}", serve: (*call).checkDeregister, needs: on(acl.Checks, acl.Write)},
		{method: http.MethodPut, pattern: "/checks/{check}/status", serve: (*call).checkUpdate, needs: on(acl.Checks, acl.Write)},
		{method: http.MethodPost, pattern: "/sessions", serve: (*call).sessionCreate, needs: on(acl.Sessions, acl.Write)},
		{method: http.MethodGet, pattern: "/sessions", serve: (*call).sessionList, needs: on(acl.Sessions, acl.Read)},
		{method: http.MethodGet, pattern: "/sessions/{session}", serve: (*call).sessionGet, needs: on(acl.Sessions, acl.Read)},
		{method: http.MethodDelete, pattern: "/sessions/{session}", serve: (*call).sessionDestroy, needs: on(acl.Sessions, acl.Write)},
		{method: http.MethodPut, pattern: "/sessions/{session}/renew", serve: (*call).sessionRenew, needs: on(acl.Sessions, acl.Write)},
		{method: http.MethodPost, pattern: "/backup", serve: (*call).backupSave, needs: on(acl.Data, acl.Write)},
		{method: http.MethodGet, pattern: "/backups", serve: (*call).backupList, needs: on(acl.Data, acl.Read)},
		{method: http.MethodPost, pattern: "/restore", serve: (*call).restoreFiles, needs: on(acl.Data, acl.Write)},
		{method: http.MethodGet, pattern: "/snapshot", serve: (*call).snapshotGet, needs: on(acl.Data, acl.Read)},
		{method: http.MethodPut, pattern: "/snapshot", serve: (*call).snapshotPut, needs: on(acl.Data, acl.Write)},
		{method: http.MethodPost, pattern: "/admin/config", serve: (*call).adminConfig, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/admin/sync", serve: (*call).adminSync, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/admin/gc", serve: (*call).adminGC, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/admin/compact", serve: (*call).adminCompact, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodGet, pattern: "/cluster/status", serve: (*call).clusterStatus, needs: on(acl.Cluster, acl.Read)},
		{method: http.MethodGet, pattern: "/cluster/leader", serve: (*call).clusterLeader, needs: on(acl.Cluster, acl.Read)},
		{method: http.MethodGet, pattern: "/cluster/peers", serve: (*call).clusterPeers, needs: on(acl.Cluster, acl.Read)},
		{method: http.MethodGet, pattern: "/cluster/digest", serve: (*call).clusterDigest, needs: on(acl.Cluster, acl.Read)},
		{method: http.MethodPost, pattern: "/cluster/join", serve: (*call).clusterJoin, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/cluster/bootstrap", serve: (*call).clusterBootstrap, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodDelete, pattern: "/cluster/leave/{id}", serve: (*call).clusterLeave, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/cluster/transfer", serve: (*call).clusterTransfer, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/cluster/snapshot", serve: (*call).clusterSnapshot, needs: on(acl.Cluster, acl.Write)},
		{method: http.MethodPost, pattern: "/acl/bootstrap", serve: (*call).aclBootstrap, needs: open},
		{method: http.MethodGet, pattern: "/acl/self", serve: (*call).aclSelf, needs: need{scope: anyToken}},
		{method: http.MethodPost, pattern: "/acl/check", reads: true, serve: (*call).aclCheck, needs: need{scope: anyToken}},
		{method: http.MethodGet, pattern: "/acl/policies", serve: (*call).policyList, needs: on(acl.ACL, acl.Read)},
		{method: http.MethodGet, pattern: "/acl/policies/{name}", serve: (*call).policyGet, needs: on(acl.ACL, acl.Read)},
		{method: http.MethodPut, pattern: "/acl/policies/{name}", serve: (*call).policySet, needs: on(acl.ACL, acl.Write)},
		{method: http.MethodDelete, pattern: "/acl/policies/{name}", serve: (*call).policyDelete, needs: on(acl.ACL, acl.Write)},
		{method: http.MethodGet, pattern: "/acl/tokens", serve: (*call).tokenList, needs: on(acl.ACL, acl.Read)},
		{method: http.MethodPost, pattern: "/acl/tokens", serve: (*call).tokenCreate, needs: on(acl.ACL, acl.Write)},
		{method: http.MethodGet, pattern: "/acl/tokens/{id}", serve: (*call).tokenGet, needs: on(acl.ACL, acl.Read)},
		{method: http.MethodDelete, pattern: "/acl/tokens/{id}", serve: (*call).tokenDelete, needs: on(acl.ACL, acl.Write)},
		{method: http.MethodPost, pattern: "/acl/tokens/{id}/rotate", serve: (*call).tokenRotate, needs: on(acl.ACL, acl.Write)},
		{method: http.MethodGet, pattern: "/health", serve: (*call).health, needs: monitoring, exempt: true},
		{method: http.MethodGet, pattern: "/health/live", serve: (*call).healthLive, needs: open, exempt: true},
		{method: http.MethodGet, pattern: "/health/ready", serve: (*call).healthReady, needs: open, exempt: true},
		{method: http.MethodGet, pattern: "/metrics", serve: (*call).prometheus, needs: monitoring, exempt: true},
	}
	table = append(table, s.surfaceRoutes()...)
	mux := chi.NewRouter()
	for _, rt := range table {
		rt := s.route(rt)
		serve := func(w http.ResponseWriter, r *http.Request) { s.run(rt, w, r, "") }
		mux.Method(rt.method, rt.pattern, http.HandlerFunc(serve))
		if rt.method == http.MethodGet && rt.pattern != "/watch" && rt.pattern != "/export" {
			mux.Head(rt.pattern, serve)
		}
	}
	s.router.notFound = s.route(route{method: "any", pattern: "not found", serve: (*call).refuseRoute, needs: open, exempt: true})
	s.router.notAllowed = s.route(route{method: "any", pattern: "method not allowed", serve: (*call).refuseMethod, needs: open, exempt: true})
	mux.NotFound(func(w http.ResponseWriter, r *http.Request) { s.refuse(s.router.notFound, w, r) })
	mux.MethodNotAllowed(func(w http.ResponseWriter, r *http.Request) { s.refuse(s.router.notAllowed, w, r) })
	s.router.mux = mux
}

func (s *Server) route(rt route) *route {
	if rt.needs.scope == unstated {
		panic("the route " + rt.method + " " + rt.pattern + " does not state what it needs")
	}
	rt.writes = !rt.reads && slices.Contains([]string{http.MethodPut, http.MethodPost, http.MethodDelete}, rt.method)
	rt.metrics = s.metrics.forRoute(rt.method, rt.pattern)
	return &rt
}

// refuse runs notFound or notAllowed in the form of the surface that the path belongs to.
func (s *Server) refuse(rt *route, w http.ResponseWriter, r *http.Request) {
	if sf := s.surfaceOf(r.URL.Path); sf != nil {
		of := *rt
		of.surface = sf
		rt = &of
	}
	s.run(rt, w, r, "")
}

// serveKey serves a request for one key.
func (s *Server) serveKey(of *keyRoutes, key string, w http.ResponseWriter, r *http.Request) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	rt := of.byMethod[method]
	if rt == nil {
		s.refuse(s.router.notAllowed, w, r)
		return
	}
	s.run(rt, w, r, key)
}

var methods = []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete}

func (c *call) refuseRoute() error { return errNoRoute }

// refuseMethod answers 405 with the methods of the path.
func (c *call) refuseMethod() error {
	var allowed []string
	if of, _ := c.s.router.forKey(c.r.URL); of != nil {
		for _, m := range methods {
			if of.byMethod[m] != nil || m == http.MethodHead {
				allowed = append(allowed, m)
			}
		}
		return methodNotAllowed(allowed)
	}
	path := c.r.URL.RawPath
	if path == "" {
		path = c.r.URL.Path
	}
	for _, m := range methods {
		if c.s.router.mux.Match(chi.NewRouteContext(), m, path) {
			allowed = append(allowed, m)
		}
	}
	f := methodNotAllowed(allowed)
	f.text += elsewhere[path]
	return f
}

// elsewhere has hints for requests that clients of other stores send to a collection.
var elsewhere = map[string]string{
	"/kv":       "; a key is written with PUT /kv/KEY",
	"/services": "; a service is registered with PUT /services/NAME",
}
