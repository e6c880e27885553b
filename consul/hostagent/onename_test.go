package hostagent_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// lossyConn drops all writes while lost returns true.
type lossyConn struct {
	net.Conn
	lost func() bool
}

func (c lossyConn) Write(b []byte) (int, error) {
	if c.lost() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestServersBehindOneName(t *testing.T) {
	testkit.Long(t)
	run(t, options{servers: 3}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		var used, hanging atomic.Value
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := h.network.DialContext(ctx, network, addr)
			used.Store(addr)
			return lossyConn{conn, func() bool { return hanging.Load() == addr }}, err
		}
		h.cfg.Servers = apicall.Config{
			Addresses:  []string{"konsul.localhost"}, // the servers allow this Host
			HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}},
			LookupHost: func(context.Context, string) ([]string, error) {
				return []string{"10.0.0.0", "10.0.0.1", "10.0.0.2"}, nil
			},
		}
		h.start().register("web")
		session := h.session()

		hanging.Store(used.Load())
		time.Sleep(14 * time.Second)
		assert.Equal(t, "a/web", f.passing("web"))
		assert.True(t, f.hasSession(session))
		h.Do("PUT", "/v1/kv/k", "v").Want(200)
		h.register("db")
		assert.Equal(t, "a/db", f.passing("db"))
	})
}

func TestServersThatRefuseTheirName(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		h.cfg.Servers = apicall.Config{
			Addresses:  []string{"konsul.example.com"},
			HTTPClient: &http.Client{Transport: h.network},
			LookupHost: func(context.Context, string) ([]string, error) { return []string{"10.0.0.0"}, nil },
		}
		refused := h.start().Put("/v1/agent/service/register", definition("web", 80)).Want(500)
		assert.Contains(t, string(refused.Body), "http.allowed_hosts")
		assert.Contains(t, h.logged(), "on each server")
	})
}

// Beside a server, /etc/hosts may give that server's name the address of the agent.
func TestAnAgentAmongItsOwnServers(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		const itself = "127.0.0.1:8500"
		h.cfg.Servers.Addresses = []string{itself, "10.0.0.0:8500"}
		dial := h.network.DialContext
		var loops atomic.Int32
		h.network.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != itself {
				return dial(ctx, network, addr)
			}
			loops.Add(1)
			return bubble.Network{}.DialContext(ctx, network, h.cfg.HTTP[0].Addr().String())
		}
		h.start().register("web")
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Less(t, int(loops.Load()), 10)
	})
}
