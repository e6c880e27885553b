package api_test

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

// Connections of nodes are handed over only if something authenticates them.
func TestConnectionsOfNodes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		upgrade string
		plain   bool
		want    int
	}{
		"a node":                   {upgrade: "konsul-node", want: 101},
		"a node, to one in memory": {upgrade: "konsul-node", plain: true, want: 401},
		"a client":                 {want: 401},
		"a web socket":             {upgrade: "websocket", want: 401},
	} {
		t.Run(name, func(t *testing.T) {
			node := apitest.NewLocal(t)
			handed := make(chan net.Conn, 1)
			cfg := apitest.Config{Service: service.Config{ACL: true}}
			if !c.plain {
				cfg.HTTP.Nodes = func(conn net.Conn) { handed <- conn }
			}
			server := httptest.NewServer(apitest.New(cfg, node, &apitest.Cluster{}))
			defer server.Close()
			req, err := http.NewRequest(http.MethodGet, server.URL+"/cluster/status", nil)
			if err != nil {
				t.Fatal(err)
			}
			if c.upgrade != "" {
				req.Header.Set("Connection", "Upgrade")
				req.Header.Set("Upgrade", c.upgrade)
			}
			resp, err := server.Client().Transport.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.StatusCode != c.want {
				t.Fatalf("status %d, want %d", resp.StatusCode, c.want)
			}
			if c.want != http.StatusSwitchingProtocols {
				return
			}
			conn := <-handed
			defer conn.Close()
			go func() { _, _ = io.WriteString(conn, "hello") }()
			got := make([]byte, 5)
			if _, err := io.ReadFull(resp.Body, got); err != nil || string(got) != "hello" {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
}
