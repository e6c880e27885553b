package api

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/internal/conns"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/mono"
	"github.com/neogan74/konsul/raftstore"
)

// Limits of the listener.
const (
	readHeaderTimeout = 10 * time.Second
	// readTimeout is for a whole request, body included: 8 MiB from a slow client.
	readTimeout = 60 * time.Second
	// writeTimeout is for a whole answer; streams and waiting reads set their own.
	writeTimeout = 60 * time.Second
	idleTimeout  = 3 * time.Minute
	// settleTime is how long a node that stops waits for clients to close their connections.
	settleTime = 500 * time.Millisecond
	// maxHeaderBytes must let a key of 4,096 bytes pass, which is 12 KiB percent-encoded.
	maxHeaderBytes = 64 << 10
	// maxStreams is how many requests an HTTP/2 connection may have at a time. streamWindow is how many bytes
	// of their bodies it may send before a handler reads them: the minimum of HTTP/2.
	maxStreams   = 100
	streamWindow = 64 << 10
)

// Server is the API of one node. Its methods may be used from any goroutine.
type Server struct {
	cfg     Config
	log     hclog.Logger
	node    Node
	cluster Cluster
	metrics *metrics

	router router
	calls  sync.Pool // *call
	ids    *requestIDs
	// headers has those that name this node and the leader.
	headers nodeHeaders

	memory   *conns.Memory   // the budget for requests and answers
	listener *conns.Listener // nil until Limit
	limits   limits

	// confirmed is when this node certainly had the cluster's tokens and policies.
	confirmed mono.Instant
	long      longRequests

	watches watches
	data    data
	// moving: /admin/config has allowed /admin/sync on this node in memory.
	moving atomic.Bool

	// stopping ends when Drain is called, and with it waiting reads and watches.
	stopping context.Context
	drain    context.CancelFunc
}

var closeConnection = []string{"close"}

// New returns the API of a node. It registers metrics and starts no goroutine.
func New(cfg Config, store *raftstore.Store, cl *cluster.Manager) *Server {
	return NewServer(cfg, storeNode{store}, cl)
}

// NewServer is New for any Node, such as test doubles.
func NewServer(cfg Config, node Node, cl Cluster) *Server {
	cfg = cfg.withDefaults()
	s := &Server{
		cfg: cfg, log: cfg.Logger, node: node, cluster: cl,
		ids:     newRequestIDs(),
		headers: nodeHeaders{node: []string{node.NodeID()}},
		memory:  conns.NewMemory(cfg.MaxMemory),
		limits:  newLimits(cfg),
		watches: watches{held: newHeldEvents(cfg.MaxMemory), pieces: newSharedPieces()},
		data:    newData(cfg),
	}
	s.long.s, s.long.open = s, make(map[*longRequest]struct{})
	s.calls.New = func() any { return &call{claim: new(conns.Claim)} }
	s.stopping, s.drain = context.WithCancel(context.Background())
	s.metrics = newMetrics(cfg, s)
	s.routes()
	return s
}

// Handler returns the API as a handler for any http.Server.
func (s *Server) Handler() http.Handler { return s }

// Limit makes l accept at most Config.MaxConnections at a time. Beyond that, the connection of the
// client that has been silent for longest is closed. Call it once, and serve on the listener that it
// returns.
func (s *Server) Limit(l net.Listener) net.Listener {
	s.listener = conns.Limit(l, s.cfg.MaxConnections, s.memory)
	return s.listener
}

// HTTPServer returns an http.Server with the timeouts that Handler needs. Serve with it on the listener
// that Limit returns, and call Drain before its Shutdown.
func (s *Server) HTTPServer() *http.Server {
	return &http.Server{
		Handler:           s,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		// What HTTP/2 keeps of bodies that no handler has read yet is bounded by the window.
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReceiveBufferPerConnection: streamWindow, MaxReceiveBufferPerStream: streamWindow,
			WriteByteTimeout: s.cfg.SendTimeout,
		},
		ErrorLog:    s.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		BaseContext: func(net.Listener) context.Context { return context.Background() },
		ConnContext: conns.Context,
		ConnState:   conns.State,
	}
}

// Drain ends watches and waiting reads, and makes the node not ready. Other requests continue, and each
// answer closes its connection. It returns at once; Settle waits.
func (s *Server) Drain() { s.drain() }

// Settle waits, after Drain, until clients have closed their connections, for at most settleTime.
// http.Server.Shutdown closes idle connections, and a write that arrives on one at that moment has an
// unknown outcome. After Settle the remaining connections have had no request for that time.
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

func (s *Server) draining() bool { return s.stopping.Err() != nil }

// ServeHTTP finds the route and serves the request. Keys do not go through the router, which would clean
// their paths and allocate.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.draining() {
		w.Header()["Connection"] = closeConnection
	}
	if of, key := s.router.forKey(r.URL); of != nil {
		s.serveKey(of, key, w, r)
		return
	}
	s.router.mux.ServeHTTP(w, s.router.escapeRest(r))
}

// nodeHeaders has the headers that name this node and the leader, so that an answer does not allocate them.
type nodeHeaders struct {
	node   []string
	leader atomic.Pointer[[]string]
}

// set sets the headers of an answer; the leader is "" if there is none.
func (n *nodeHeaders) set(h http.Header, leader string) {
	h["X-Konsul-Node"] = n.node
	if leader == "" {
		return
	}
	value := n.leader.Load()
	if value == nil || (*value)[0] != leader {
		value = &[]string{leader}
		n.leader.Store(value)
	}
	h["X-Konsul-Leader"] = *value
}
