// Package dns answers DNS queries for services and nodes below one domain, with the names that
// HashiCorp Consul gives them. It reads the state of this node, so it also answers while there is
// no leader. docs/services.md#dns has the contract.
//
// This package is not meant for other modules: its API may change in any release.
package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	wire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/service/registry"
)

const (
	// maxQueries bounds the queries in progress. Over UDP, those beyond their tenant's share are
	// dropped, and the client asks again.
	maxQueries = 1024
	// maxConnections bounds the TCP connections of one address. Each has one query in progress.
	maxConnections = 128
	// ioTimeout bounds reading one query from a TCP connection and writing one response;
	// idleTimeout bounds the time between two queries.
	ioTimeout, idleTimeout = 2 * time.Second, 8 * time.Second
)

// Config configures a server.
type Config struct {
	// Addrs has at least one host:port for UDP and TCP. Listen has the options of their sockets.
	Addrs  []string
	Listen net.ListenConfig
	// Domain is the suffix of all names that the server answers, such as consul. Datacenter is the
	// label that may precede it.
	Domain, Datacenter string
	// Recursors are the servers, as ip:port, that are asked for all other names; none: such queries
	// are refused.
	Recursors []string
	// TTL is how long clients may keep a response.
	TTL time.Duration
	// OnlyPassing leaves out instances that have a check with a warning, not only those with a
	// critical one.
	OnlyPassing bool
	// MaxUDPSize bounds a response over UDP, in bytes. MaxPublicUDPSize also bounds that to a
	// client with a public address. Every client gets 512 bytes.
	MaxUDPSize, MaxPublicUDPSize int

	Logger     hclog.Logger          // nil for none
	Registerer prometheus.Registerer // nil for none
}

func (c Config) logger() hclog.Logger {
	if c.Logger == nil {
		return hclog.NewNullLogger()
	}
	return c.Logger
}

// Server answers queries until Close.
type Server struct {
	parts []*wire.Server
	stop  context.CancelFunc
}

// Start listens on the addresses for UDP and TCP. The error is that of the listener.
func Start(cfg Config, discovery registry.Discovery) (*Server, error) {
	return start(cfg, func(ctx context.Context) wire.Handler { return NewHandler(ctx, cfg, discovery) })
}

// start serves a handler. Its context ends with Close.
func start(cfg Config, handler func(context.Context) wire.Handler) (*Server, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{stop: cancel}
	var h wire.Handler
	for _, addr := range cfg.Addrs {
		packets, listener, err := listen(ctx, cfg.Listen, addr)
		if err != nil {
			return nil, errors.Join(err, s.Close(context.Background()))
		}
		if h == nil { // a node without a DNS port has no metrics of it
			h = handler(ctx)
		}
		s.serve(ctx, cfg.logger(), &wire.Server{PacketConn: packets, UDPSize: maxPacket, Handler: h})
		s.serve(ctx, cfg.logger(), &wire.Server{
			Listener: timedListener{fair.Limit(listener, maxConnections)}, Handler: h,
			ReadTimeout: ioTimeout, IdleTimeout: func() time.Duration { return idleTimeout },
		})
	}
	return s, nil
}

// serve runs the server of one socket until Close.
func (s *Server) serve(ctx context.Context, log hclog.Logger, part *wire.Server) {
	s.parts = append(s.parts, part)
	started := make(chan struct{})
	part.NotifyStartedFunc = func() { close(started) }
	go func() {
		if err := part.ActivateAndServe(); err != nil && ctx.Err() == nil {
			log.Error("DNS queries are not answered until the node is restarted", "error", err)
		}
	}()
	<-started // Shutdown does nothing before
}

// timedListener closes a connection whose client does not read. The library ignores WriteTimeout.
type timedListener struct{ net.Listener }

func (l timedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return timedConn{conn}, nil
}

type timedConn struct{ net.Conn }

func (c timedConn) Write(b []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(ioTimeout)) // Write reports a closed connection
	n, err := c.Conn.Write(b)
	if err != nil {
		_ = c.Close()
	}
	return n, err
}

// listen opens the same port for UDP and TCP. If the system picks it, it may be free for UDP only.
func listen(ctx context.Context, lc net.ListenConfig, addr string) (net.PacketConn, net.Listener, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, fmt.Errorf("address %q: %w", addr, err)
	}
	for tries := 10; ; tries-- {
		packets, err := lc.ListenPacket(ctx, "udp", addr)
		if errors.Is(err, os.ErrPermission) {
			err = fmt.Errorf("%w (a port below 1024 needs CAP_NET_BIND_SERVICE; see "+
				repository.URL+"docs/services.md#listen-on-port-53)", err)
		}
		if err != nil {
			return nil, nil, err
		}
		listener, err := lc.Listen(ctx, "tcp", packets.LocalAddr().String())
		if err == nil {
			return packets, listener, nil
		}
		_ = packets.Close()
		if port != "0" || tries == 0 {
			return nil, nil, err
		}
	}
}

// Addr returns the first address on which the server listens.
func (s *Server) Addr() string { return s.parts[0].PacketConn.LocalAddr().String() }

// Close waits for the queries in progress, but not longer than ctx.
func (s *Server) Close(ctx context.Context) error {
	s.stop()
	var errs []error
	for _, part := range s.parts {
		errs = append(errs, part.ShutdownContext(ctx))
	}
	return errors.Join(errs...)
}
