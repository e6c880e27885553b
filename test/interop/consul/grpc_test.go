package suite

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// serveGRPC starts a server and returns its address. It has no health service if h is nil.
func serveGRPC(t *testing.T, h *health.Server, options ...grpc.ServerOption) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(options...)
	if h != nil {
		healthpb.RegisterHealthServer(s, h)
	}
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(s.Stop)
	return ln.Addr().String()
}

// startNode starts a node that trusts the certificates in a file. It returns a client and the
// address of the API.
func startNode(t *testing.T, roots string) (*api.Client, string) {
	t.Helper()
	node := harness.Start(t, harness.Options{Env: map[string]string{"SSL_CERT_FILE": roots}}).Nodes[0]
	c, err := api.NewClient(&api.Config{Address: node.HTTP})
	if err != nil {
		t.Fatal(err)
	}
	return c, node.HTTP
}

// TestGRPCChecks runs Konsul's own gRPC client against the servers of grpc-go.
func TestGRPCChecks(t *testing.T) {
	issuer := httptest.NewTLSServer(nil) // its certificate is for example.com and 127.0.0.1
	issuer.Close()
	roots := filepath.Join(t.TempDir(), "roots.pem")
	err := os.WriteFile(roots,
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw}), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	h := health.NewServer()
	h.SetServingStatus("shop.Cart", healthpb.HealthCheckResponse_SERVING)
	h.SetServingStatus("shop.Down", healthpb.HealthCheckResponse_NOT_SERVING)
	plain := serveGRPC(t, h)
	secure := serveGRPC(t, h, grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: issuer.TLS.Certificates})))
	client, _ := startNode(t, roots)
	agent := client.Agent()
	want := map[string][2]string{}
	service := &api.AgentServiceRegistration{Name: "shop"}
	add := func(status, output string, c api.AgentServiceCheck) {
		c.CheckID, c.Interval, c.Status = fmt.Sprint(len(want)), "1s", api.HealthWarning
		want[c.CheckID], service.Checks = [2]string{status, output}, append(service.Checks, &c)
	}
	add("passing", ": SERVING", api.AgentServiceCheck{GRPC: plain})
	add("passing", ": SERVING", api.AgentServiceCheck{GRPC: plain + "/shop.Cart"})
	add("critical", "NOT_SERVING", api.AgentServiceCheck{GRPC: plain + "/shop.Down"})
	add("critical", "NOT_FOUND", api.AgentServiceCheck{GRPC: plain + "/shop.Other"})
	add("critical", "UNIMPLEMENTED", api.AgentServiceCheck{GRPC: serveGRPC(t, nil)})
	add("critical", "", api.AgentServiceCheck{GRPC: secure})
	add("critical", "", api.AgentServiceCheck{GRPC: plain, GRPCUseTLS: true})
	add("passing", ": SERVING", api.AgentServiceCheck{GRPC: secure, GRPCUseTLS: true})
	add("passing", ": SERVING", api.AgentServiceCheck{GRPC: secure, GRPCUseTLS: true, TLSServerName: "example.com"})
	add("critical", "not other.test", api.AgentServiceCheck{
		GRPC:          secure,
		GRPCUseTLS:    true,
		TLSServerName: "other.test",
	})
	add("passing", ": SERVING", api.AgentServiceCheck{
		GRPC:          secure,
		GRPCUseTLS:    true,
		TLSServerName: "other.test",
		TLSSkipVerify: true,
	})
	add("passing", "connected", api.AgentServiceCheck{TCP: secure, TCPUseTLS: true, TLSServerName: "example.com"})
	add("critical", "", api.AgentServiceCheck{TCP: plain, TCPUseTLS: true})
	testkit.Eventually(t, "the registration", func() error { return agent.ServiceRegister(service) })
	testkit.Eventually(t, "the results of the checks", func() error {
		checks, err := agent.Checks()
		if err != nil {
			return err
		}
		for id, w := range want {
			if c := checks[id]; c == nil || c.Status != w[0] || !strings.Contains(c.Output, w[1]) {
				return fmt.Errorf("check %s is %+v, want %q", id, c, w)
			}
		}
		return nil
	})
}
