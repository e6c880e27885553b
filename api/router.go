package api

import (
	"cmp"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"

	"github.com/go-chi/chi/v5"

	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// route is a Route that is mounted in the server.
type route struct {
	Route
	frontend *mounted
	path     string // the prefix and the pattern
	action   service.Action
}

// mounted is a Frontend with its router.
type mounted struct {
	Frontend
	mux    *chi.Mux
	routes map[Endpoint]*route
	// keyPrefix is the path before a key.
	keyPrefix string
	// wrongMethod responds with 405.
	wrongMethod http.Handler
}

// mount adds a frontend to the server's router.
func (s *Server) mount(fe Frontend) {
	m := &mounted{Frontend: fe, mux: chi.NewRouter(), routes: map[Endpoint]*route{}, keyPrefix: fe.Prefix + "/kv/"}
	s.frontends = append(s.frontends, m)
	s.mux.Mount(cmp.Or(fe.Prefix, "/"), m.mux)
	m.wrongMethod = s.handler(m, refusal("method not allowed", m.refuseMethod))
	m.mux.MethodNotAllowed(m.wrongMethod.ServeHTTP)
	other := refusal("not found", func(*Request) error { return errNoRoute })
	if fe.Fallback != nil {
		other = *fe.Fallback
		other.Method = anyMethod
	}
	m.mux.NotFound(s.handler(m, other).ServeHTTP)
	if fe.Prefix == "" {
		s.mux.NotFound(m.mux.NotFoundHandler()) // for the target "*", which is below no prefix
	}
	for _, rt := range fe.Routes {
		h := s.handler(m, rt)
		methods := []string{rt.Method}
		if rt.Method == http.MethodGet && !rt.NoHead {
			methods = append(methods, http.MethodHead)
		}
		for _, method := range methods {
			switch rt.Pattern {
			case KeyPattern:
				m.mux.Method(method, "/kv/*", h)
			case "":
				s.mux.Method(method, fe.Prefix, h)
			default:
				m.mux.Method(method, rt.Pattern, h)
			}
		}
		if before, _, ok := strings.Cut(rt.Pattern, "{"); ok && fe.Prefix != "" {
			s.beforeParams = append(s.beforeParams, fe.Prefix+before)
		}
	}
}

// unknownMethod serves a method that chi does not know. chi passes it to no mounted router.
func (s *Server) unknownMethod(w http.ResponseWriter, r *http.Request) {
	var owner *mounted
	for _, m := range s.frontends {
		if strings.HasPrefix(r.URL.Path, m.Prefix+"/") && (owner == nil || m.Prefix != "") {
			owner = m
		}
	}
	cmp.Or(owner, s.frontends[0]).wrongMethod.ServeHTTP(w, r)
}

// anyMethod is the method of a refusal or a fallback in the metrics.
const anyMethod = "any"

// refusal returns the route for requests that match no other one.
func refusal(name string, serve func(*Request) error) Route {
	return Route{Method: anyMethod, Pattern: name, Serve: serve, Permission: permission.Open, Exempt: true}
}

// handler returns the handler of a route.
func (s *Server) handler(m *mounted, r Route) http.Handler {
	rt := &route{Route: r, frontend: m, path: m.Prefix + r.Pattern}
	if r.Method == anyMethod {
		rt.path = r.Pattern
	}
	if !r.Permission.Stated() {
		panic("the route " + r.Method + " " + rt.path + " states no permission")
	}
	writes := !r.ReadOnly && slices.Contains([]string{http.MethodPut, http.MethodPost, http.MethodDelete}, r.Method)
	rt.action = service.Action{Permission: r.Permission, Writes: writes, Downloads: r.Downloads, Local: r.Local}
	m.routes[Endpoint{r.Method, r.Pattern}] = rt
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.run(rt, w, r) })
}

// noStore forbids caching. A shared cache may keep a response without it, unless the request has
// the header Authorization (RFC 9111, sections 3.5 and 4.2.2). It would then serve old values, and
// give the response for an X-Konsul-Token to callers without a token.
var noStore = []string{"no-store"}

// ServeHTTP finds the route and serves the request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		growStack()
	}
	w.Header()["Cache-Control"] = noStore
	for _, m := range s.frontends {
		if m.LoosePaths {
			r = s.normalizePath(m, r)
		}
	}
	r = postmethod.Decode(r)
	if rt := s.keyRoute(r); rt != nil {
		s.run(rt, w, r)
		return
	}
	s.mux.ServeHTTP(w, s.escapeRest(r))
}

// growStack gives a new goroutine the stack of a usual request. HTTP/2 starts one for each request,
// and Go would otherwise copy its stack several times, each time with more frames to adjust.
//
//go:noinline
func growStack() {
	var frame [6 << 10]byte
	runtime.KeepAlive(&frame)
}

// keyRoute returns the route of a request for one key, or nil. These routes have no parameters, so
// they need not pay for chi's two lookups and its copy of the request.
func (s *Server) keyRoute(r *http.Request) *route {
	path := cmp.Or(r.URL.RawPath, r.URL.Path) // as chi does
	for _, m := range s.frontends {
		if strings.HasPrefix(path, m.keyPrefix) {
			return m.routes[Endpoint{r.Method, KeyPattern}]
		}
	}
	return nil
}

// maxDoubled bounds the places with doubled slashes that normalizePath repairs in a path.
const maxDoubled = 4

// normalizePath returns the request with the exact path if it has a loose path of m, see
// Frontend.LoosePaths. Parameters keep their slashes.
func (s *Server) normalizePath(m *mounted, r *http.Request) *http.Request {
	allKeys := m.keyPrefix[:len(m.keyPrefix)-1]
	if r.URL.Path != allKeys && !strings.Contains(r.URL.Path, "//") {
		return r
	}
	raw := cmp.Or(r.URL.RawPath, r.URL.EscapedPath())
	for range maxDoubled {
		head, rest, doubled := strings.Cut(raw, "//")
		head += "/"
		inParam := slices.ContainsFunc(s.beforeParams, func(before string) bool {
			return strings.HasPrefix(head, before)
		})
		if !doubled || inParam {
			break
		}
		raw = head + strings.TrimLeft(rest, "/")
	}
	if raw == allKeys {
		raw = m.keyPrefix
	}
	path, err := url.PathUnescape(raw)
	if err != nil || !strings.HasPrefix(raw, m.Prefix+"/") {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.Path = path
	r.URL.RawPath = raw
	return r
}

// escapeRest returns the request with the slashes encoded that belong to a parameter, see
// Route.Pattern. With a wildcard of chi, GET /service/{id} would also match
// /service/deregister/{id}, which must get 405.
func (s *Server) escapeRest(r *http.Request) *http.Request {
	path := cmp.Or(r.URL.RawPath, r.URL.Path)
	longest := ""
	for _, before := range s.beforeParams {
		if len(before) > len(longest) && strings.HasPrefix(path, before) {
			longest = before
		}
	}
	isKey := strings.HasSuffix(longest, "/kv/") // its route has a wildcard
	if longest == "" || isKey || !strings.Contains(path[len(longest):], "/") {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.RawPath = longest + url.PathEscape(r.URL.Path[len(longest):])
	return r
}

// refuseMethod returns the error for a path that has only other methods.
func (m *mounted) refuseMethod(r *Request) error {
	u := r.HTTP().URL
	path := cmp.Or(strings.TrimPrefix(cmp.Or(u.RawPath, u.Path), m.Prefix), "/")
	methods := []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete}
	return r.WrongMethod(slices.DeleteFunc(methods, func(method string) bool {
		return !m.mux.Match(chi.NewRouteContext(), method, path)
	})...)
}
