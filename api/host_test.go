package api_test

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
)

// A web page whose name resolves to 127.0.0.1 gets no data.
func TestOnlyKnownHostsOnALoopbackAddress(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Config{HTTP: api.Config{AllowedHosts: []string{"Node1.example", "konsul"}}}, apitest.NewLocal(t), nil)
	for host, want := range map[string]int{
		"localhost": 200, "localhost:8500": 200, "LOCALHOST.": 200, "app.localhost:80": 200,
		"127.0.0.1": 200, "127.0.0.1:1": 200, "10.0.0.7": 200, "::1": 200, "[::1]:8500": 200, "[fe80::1%25eth0]:8500": 200,
		"node1.example": 200, "node1.EXAMPLE:8500": 200, "konsul:1": 200, "": 200,
		"evil.example": 403, "evil.example:8500": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example": 403,
		"node1.example.evil": 403, "xnode1.example": 403, "notlocalhost": 403, "evil.example:localhost": 403, "127.1": 403, "[evil]:1": 403,
	} {
		for _, path := range []string{"/", "/health/live", "/health", "/kv", "/metrics", "/nowhere"} {
			conn := raw(t, s, "GET "+path+" HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n")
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

// Requests on other addresses may use any host name, for example through a container's port.
func TestAnyHostOnOtherAddresses(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	for addr, want := range map[string]int{"172.18.0.2": 200, "127.0.0.1": 403, "::1": 403} {
		r := httptest.NewRequest(http.MethodGet, "http://node.example/health/live", nil)
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(addr)}))
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("on %s: status %d, want %d", addr, w.Code, want)
		}
	}
}
