package api_test

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
)

// A web page whose name resolves to 127.0.0.1 gets no data.
func TestOnlyKnownHostsOnALoopbackAddress(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{HTTP: api.Config{AllowedHosts: []string{"Node1.example", "konsul"}}},
		apitest.NewLocal(t), nil)
	for host, want := range map[string]int{
		"localhost":              200,
		"localhost:8500":         200,
		"LOCALHOST.":             200,
		"app.localhost:80":       200,
		"127.0.0.1":              200,
		"127.0.0.1:1":            200,
		"10.0.0.7":               200,
		"::1":                    200,
		"[::1]:8500":             200,
		"[fe80::1%25eth0]:8500":  200,
		"node1.example":          200,
		"node1.EXAMPLE:8500":     200,
		"konsul:1":               200,
		"":                       200,
		"evil.example":           403,
		"evil.example:8500":      403,
		"localhost.evil.example": 403,
		"127.0.0.1.evil.example": 403,
		"node1.example.evil":     403,
		"xnode1.example":         403,
		"notlocalhost":           403,
		"evil.example:localhost": 403,
		"127.1":                  403,
		"[evil]:1":               403,
	} {
		for _, path := range []string{"/", "/health", "/kv", "/metrics", "/nowhere"} {
			conn := apitest.Raw(t, s, "GET "+path+" HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n")
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := resp.StatusCode; (got == 403) != (want == 403) {
				t.Errorf("%s of host %q: status %d", path, host, got)
			}
			_ = conn.Close()
		}
	}
	s.Get("/kv/a", "Origin", "http://evil.example").Want(404)
	r := s.Request(http.MethodGet, "/kv/a", nil)
	r.Host = "evil.example"
	resp, err := s.HTTP.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("status %d", resp.StatusCode)
	}
}

// By default, nginx sends the name of its upstream, and uses HTTP/1.0.
func TestTheNameOfAnUpstreamOnALoopbackAddress(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), nil)
	for request, want := range map[string]int{
		"HTTP/1.0\r\nHost: konsul":                              200,
		"HTTP/1.0\r\nHost: evil.example":                        403,
		"HTTP/1.1\r\nHost: konsul\r\nX-Forwarded-For: 10.0.0.1": 403, // a page can send this header
	} {
		resp, err := http.ReadResponse(bufio.NewReader(apitest.Raw(t, s, "GET /kv "+request+"\r\n\r\n")), nil)
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != want {
			t.Errorf("%q: status %d, want %d", request, resp.StatusCode, want)
		}
	}
}

// A container gets the requests for its published port on an address that is not loopback.
func TestOnlyKnownHostsAndServiceNamesOnOtherAddresses(t *testing.T) {
	t.Parallel()
	node := apitest.NewLocal(t)
	get := func(local, url string, allowed ...string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, url, nil)
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
			&net.TCPAddr{IP: net.ParseIP(local)}))
		w := httptest.NewRecorder()
		apitest.New(apitest.Config{HTTP: api.Config{AllowedHosts: allowed}}, node, nil).ServeHTTP(w, r)
		return w
	}
	for url, want := range map[string]int{
		"http://127.0.0.1:8501/kv":                 200,
		"http://konsul1:8500/kv":                   200,
		"http://konsul.shop.svc/kv":                200,
		"http://konsul.shop.svc.cluster.local./kv": 200,
		"http://host.docker.internal/kv":           200,
		"http://a.b.lb.example/kv":                 200,
		"https://page.example/kv":                  200,
		"http://page.example/health/live":          200,
		"http://page.example/health/ready":         200,
		"http://page.example/kv":                   403,
		"http://page.example./kv":                  403,
		"http://page.example/health":               403,
		"http://a.svc.example/kv":                  403,
		"http://xlb.example/kv":                    403,
		"http://printer.local/kv":                  403,
	} {
		w := get("172.18.0.2", url, "*.LB.example")
		if w.Code != want || (want == 403 && !strings.Contains(w.Body.String(), "http.allowed_hosts")) {
			t.Errorf("%s: status %d, want %d: %s", url, w.Code, want, w.Body)
		}
	}
	if w := get("::1", "http://konsul1/kv"); w.Code != 403 {
		t.Errorf("a service's name on a loopback address: status %d", w.Code)
	}
	if w := get("172.18.0.2", "http://page.example/kv", "*"); w.Code != 200 {
		t.Errorf("with every name allowed: status %d", w.Code)
	}
}
