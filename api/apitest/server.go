package apitest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// Server is a listening API.
type Server struct {
	*api.Server
	URL  string
	HTTP *httptest.Server
	t    testing.TB
}

// Config configures the parts of a node's API.
type Config struct {
	Service service.Config
	HTTP    api.Config
	Native  native.Config
	// Recursors are those of POST /dns-query.
	Recursors []string
	// Routes, if not nil, returns further routes of the native frontend.
	Routes func(*service.Service) []api.Route
	// Frontends are served beside the native one.
	Frontends []Frontend
}

// Frontend makes a frontend for a service.
type Frontend func(*service.Service) api.Frontend

// New returns the API of a node with the native frontend. cl may be nil.
func New(cfg Config, node service.Node, cl admin.Cluster) *api.Server {
	if cl == nil {
		cl = &Cluster{}
	}
	if cfg.Native.Registerer == nil {
		metrics := prometheus.NewRegistry()
		cfg.Native.Registerer, cfg.Native.Gatherer = metrics, metrics
	}
	cfg.HTTP.Registerer = cfg.Native.Registerer
	svc := service.New(cfg.Service, node, cl)
	dnsConfig := dns.Config{Domain: "consul", Datacenter: "dc1", Recursors: cfg.Recursors, Logger: svc.Config().Logger}
	cfg.Native.DNS = dns.NewResolver(dnsConfig, svc.Registry.Discovery())
	frontends := []api.Frontend{native.Frontend(svc, cfg.Native)}
	if cfg.Routes != nil {
		frontends[0].Routes = append(frontends[0].Routes, cfg.Routes(svc)...)
	}
	for _, frontend := range cfg.Frontends {
		frontends = append(frontends, frontend(svc))
	}
	return api.New(cfg.HTTP, svc, frontends...)
}

// Start serves the API of a node on a free port until the test ends. It also works inside a
// synctest bubble.
func Start(t testing.TB, cfg Config, node service.Node, cl admin.Cluster) *Server {
	t.Helper()
	return Serve(t, New(cfg, node, cl))
}

// Serve is Start for an existing server.
func Serve(t testing.TB, s *api.Server) *Server {
	t.Helper()
	h := bubble.Serve(t, s.Limit(bubble.Listen(t)), s.HTTPServer())
	t.Cleanup(func() {
		s.Drain()
		h.CloseClientConnections()
	})
	return &Server{Server: s, URL: h.URL, HTTP: h, t: t}
}

// StartLocal is Start with a Local.
func StartLocal(t testing.TB) (*Server, *Local) {
	t.Helper()
	l := NewLocal(t)
	return Start(t, Config{Service: service.Config{Admin: admin.Config{Version: "test"}}}, l, nil), l
}

// Response is a complete HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
	Close  bool // the node closes the connection
	t      testing.TB
	what   string
}

// Request makes a request with exactly this target.
func (s *Server) Request(method, target string, body io.Reader, header ...string) *http.Request {
	s.t.Helper()
	base, err := url.Parse(s.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	raw, query, _ := strings.Cut(target, "?")
	path, err := url.PathUnescape(raw)
	if err != nil {
		s.t.Fatalf("target %q: %v", target, err)
	}
	req, err := http.NewRequest(method, s.URL, body)
	if err != nil {
		s.t.Fatal(err)
	}
	req.URL = &url.URL{Scheme: "http", Host: base.Host, Path: path, RawPath: raw, RawQuery: query}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return req
}

// Do sends a request and reads the response; the headers are names and values in turn.
func (s *Server) Do(method, target, body string, header ...string) *Response {
	s.t.Helper()
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	resp, err := s.HTTP.Client().Do(s.Request(method, target, r, header...))
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, target, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatalf("%s %s: reading the response: %v", method, target, err)
	}
	return &Response{resp.StatusCode, resp.Header, b, resp.Close, s.t, method + " " + target}
}

// Get is Do without a body.
func (s *Server) Get(target string, header ...string) *Response {
	s.t.Helper()
	return s.Do(http.MethodGet, target, "", header...)
}

// Put sends the value as raw bytes.
func (s *Server) Put(target, value string, header ...string) *Response {
	s.t.Helper()
	header = append([]string{"Content-Type", "application/octet-stream"}, header...)
	return s.Do(http.MethodPut, target, value, header...)
}

// PutJSON sends a body that is JSON.
func (s *Server) PutJSON(target, body string, header ...string) *Response {
	s.t.Helper()
	return s.Do(http.MethodPut, target, body, append([]string{"Content-Type", "application/json"}, header...)...)
}

// Post sends a body that is JSON.
func (s *Server) Post(target, body string, header ...string) *Response {
	s.t.Helper()
	return s.Do(http.MethodPost, target, body, append([]string{"Content-Type", "application/json"}, header...)...)
}

// Delete is Do without a body.
func (s *Server) Delete(target string, header ...string) *Response {
	s.t.Helper()
	return s.Do(http.MethodDelete, target, "", header...)
}

// Want checks the status, and that an error is JSON with the given code.
func (a *Response) Want(status int, code ...string) *Response {
	a.t.Helper()
	if a.Status != status {
		a.t.Fatalf("%s: status %d, want %d: %.300s", a.what, a.Status, status, a.Body)
	}
	if status < 400 || (strings.Contains(a.what, " /v1/") && len(code) == 0) { // errors of Consul's API are plain text
		return a
	}
	if got := a.String("code"); len(code) > 0 && got != code[0] {
		a.t.Fatalf("%s: code %q, want %q: %s", a.what, got, code[0], a.Body)
	}
	if a.String("error") == "" {
		a.t.Fatalf("%s: an error without a text: %s", a.what, a.Body)
	}
	return a
}

// Object decodes the response as an object; numbers are json.Number.
func (a *Response) Object() map[string]any {
	a.t.Helper()
	if ct := a.Header.Get("Content-Type"); ct != "application/json" {
		a.t.Fatalf("%s: content type %q: %.300s", a.what, ct, a.Body)
	}
	dec := json.NewDecoder(bytes.NewReader(a.Body))
	dec.UseNumber()
	var o map[string]any
	if err := dec.Decode(&o); err != nil {
		a.t.Fatalf("%s: answer %.300q: %v", a.what, a.Body, err)
	}
	return o
}

// String is a field of the response; "" if it is missing.
func (a *Response) String(field string) string {
	a.t.Helper()
	s, _ := a.Object()[field].(string)
	return s
}

// Uint is a number of the response.
func (a *Response) Uint(field string) uint64 {
	a.t.Helper()
	n, ok := a.Object()[field].(json.Number)
	v, err := strconv.ParseUint(n.String(), 10, 64)
	if !ok || err != nil {
		a.t.Fatalf("%s: no number %q in %s", a.what, field, a.Body)
	}
	return v
}

// Index is the header X-Konsul-Index.
func (a *Response) Index() uint64 {
	a.t.Helper()
	v, err := strconv.ParseUint(a.Header.Get("X-Konsul-Index"), 10, 64)
	if err != nil {
		a.t.Fatalf("%s: X-Konsul-Index %q", a.what, a.Header.Get("X-Konsul-Index"))
	}
	return v
}

// LastMessage returns the message of the newest change of keys.
func (s *Server) LastMessage() string {
	s.t.Helper()
	var log struct {
		Changes []struct {
			Message string `json:"message"`
		} `json:"changes"`
	}
	body := s.Get("/changes?limit=1").Want(http.StatusOK).Body
	err := json.Unmarshal(body, &log)
	if err != nil || len(log.Changes) == 0 {
		s.t.Fatalf("no change in %s: %v", body, err)
	}
	return log.Changes[0].Message
}
