package api

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/internal/conns"
	"github.com/neogan74/konsul/api/internal/limit"
	"github.com/neogan74/konsul/api/service"
)

// Limits of the listener.
const (
	readHeaderTimeout = 10 * time.Second
	// readTimeout is for a whole request, body included: 8 MiB from a slow client.
	readTimeout = 60 * time.Second
	// writeTimeout is for a whole response; streams and waiting reads set their own.
	writeTimeout = 60 * time.Second
	idleTimeout  = 3 * time.Minute
	// settleTime is how long a node that stops waits for clients to close their connections.
	settleTime = 500 * time.Millisecond
	// maxHeaderBytes must let a key of 4,096 bytes pass, which is 12 KiB percent-encoded.
	maxHeaderBytes = 64 << 10
	// maxStreams is how many requests an HTTP/2 connection may have at a time. RFC 9113 recommends
	// at least 100, and some clients open no second connection. conns.Secure bounds their total.
	maxStreams = 100
	// streamWindow is how many bytes of bodies a connection may send before a handler reads them:
	// the minimum of HTTP/2.
	streamWindow = 64 << 10
	// maxFrame is the minimum of HTTP/2. A connection allocates a frame before its bytes arrive.
	maxFrame = 16 << 10
)

// minTurns is how many requests may build a response at the same time on a node with few
// processors. Some of them wait for the disk.
const minTurns = 8

// Server serves the surfaces of one node. It is safe for concurrent use.
type Server struct {
	cfg     Config
	service *service.Service
	log     hclog.Logger
	metrics *metrics

	mux      *chi.Mux
	surfaces []*mounted
	// beforeParams has the paths that precede a parameter with slashes, see escapeRest.
	beforeParams []string

	requests sync.Pool // *Request
	ids      *requestIDs
	headers  positionHeaders
	machine  machine

	memory   *conns.Memory   // the budget for requests and responses
	decoded  *conns.Memory   // for decoded bodies
	kept     *conns.Memory   // for large headers and filters
	listener *conns.Listener // nil until Limit
	limits   *limit.Limits
	events   *limit.HeldEvents // a second budget of the same size, for watches
	slots    map[service.Job]*limit.Slots
	turns    chan struct{} // see origin.TakeTurn

	delegating sync.Mutex // see Request.Delegate
}

var closeConnection = []string{"close"}

// New returns a server for the surfaces of a service. It registers metrics and starts no goroutine.
func New(cfg Config, svc *service.Service, surfaces ...Surface) *Server {
	cfg = cfg.withDefaults()
	stallTimeout := cfg.SendTimeout / 4
	s := &Server{
		cfg: cfg, service: svc, log: svc.Config().Logger, mux: chi.NewRouter(),
		ids:     newRequestIDs(),
		headers: positionHeaders{node: []string{svc.NodeID()}},
		memory:  conns.NewMemory(cfg.MaxMemory),
		decoded: conns.NewMemory(cfg.MaxMemory / 2),
		kept:    conns.NewMemory(cfg.MaxMemory / 2),
		events:  limit.NewHeldEvents(cfg.MaxMemory, SmallSize),
		limits:  limit.New(limit.Config{MaxInFlight: cfg.MaxInFlight, MaxWaiting: cfg.MaxWaiting, ClientShare: cfg.ClientShare, ClientRate: cfg.ClientRate}),
		// Each backup and each transfer pins the history, and takes some megabytes.
		slots: map[service.Job]*limit.Slots{
			service.BackupJob:    limit.NewSlots(4, stallTimeout, "too many backups at the same time on this node"),
			service.RestoreJob:   limit.NewSlots(1, stallTimeout, "another restore is in progress on this node"),
			service.TransferJob:  limit.NewSlots(4, stallTimeout, "too many exports, imports and rollbacks at the same time"),
			service.RecordingJob: limit.NewSlots(1, stallTimeout, "another CPU profile or trace is in progress on this node"),
			service.ProfileJob:   limit.NewSlots(2, stallTimeout, "too many profiles at the same time on this node"),
		},
		turns: make(chan struct{}, max(minTurns, runtime.GOMAXPROCS(0))),
	}
	s.requests.New = func() any {
		return &Request{claim: new(conns.Claim), decoded: new(conns.Claim), kept: new(conns.Claim)}
	}
	s.metrics = newMetrics(cfg, s)
	s.mux.MethodNotAllowed(s.unknownMethod)
	for _, sf := range surfaces {
		s.mount(sf)
	}
	return s
}

// Limit makes l accept at most Config.MaxConnections at a time; see conns.Listener. Call it once,
// and serve on the listener that it returns.
func (s *Server) Limit(l net.Listener) net.Listener {
	s.listener = conns.Limit(l, s.cfg.MaxConnections, s.memory)
	return s.listener
}

// LimitTLS returns cfg with the limits of connections over TLS. Set it as TLSConfig of HTTPServer.
func LimitTLS(cfg *tls.Config) *tls.Config { return conns.Secure(cfg) }

// HTTPServer returns an http.Server with the timeouts that s needs. Serve with it on the listener
// that Limit returns, and call Drain before its Shutdown.
func (s *Server) HTTPServer() *http.Server {
	return &http.Server{
		Handler:           s,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		// The window bounds the body bytes that HTTP/2 buffers before a handler reads them.
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReceiveBufferPerConnection: streamWindow, MaxReceiveBufferPerStream: streamWindow,
			MaxReadFrameSize: maxFrame, WriteByteTimeout: s.cfg.SendTimeout,
		},
		ErrorLog:    s.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		BaseContext: func(net.Listener) context.Context { return context.Background() },
		ConnContext: conns.Context,
		ConnState:   conns.State,
	}
}

// Drain ends watches and waiting reads, and makes the node not ready. Other requests continue, and
// each response closes its connection. It returns at once; Settle waits.
func (s *Server) Drain() { s.service.Drain() }

// Settle waits, after Drain, until clients have closed their connections, for at most settleTime.
// http.Server.Shutdown closes idle connections, and a write that arrives on one at that moment has
// an unknown outcome. After Settle the remaining connections have had no request for that time.
func (s *Server) Settle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	look := time.NewTicker(settleTime / 50)
	defer look.Stop()
	for s.listener.Open() > 0 {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
	}
}
