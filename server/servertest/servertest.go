// Package servertest runs real Konsul nodes inside a Go test.
//
//	func TestGreeting(t *testing.T) {
//		c := servertest.New(t).Client()
//		...
//	}
//
// [New] starts one node, and [NewCluster] three. They have free ports on 127.0.0.1 and temporary
// directories, so tests may run in parallel. They ignore the KONSUL_ variables, serve no DNS and do
// not fsync writes. They stop when the test ends, and their logs appear only if it has failed.
//
// The functions and methods report errors with t.Fatal, so call them from the test's goroutine.
// A client and an Engine are safe for concurrent use.
package servertest

import (
	"context"
	"net"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/server"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/persistence"
)

// timeout bounds each wait. It allows for a busy machine.
const timeout = time.Minute

// Server is a node of a test, alone or in a [Cluster].
type Server struct {
	t       testing.TB
	cluster *Cluster
	options config.Config
	client  *client.Client
	log     logTail
	node    *server.Server // of the last start
	running bool
}

// New starts a single node, and returns when it is ready.
func New(t testing.TB, options ...Option) *Server {
	t.Helper()
	// The heartbeat timeout of a single node only delays its election.
	return newCluster(t, 1, 20*time.Millisecond, options).nodes[0]
}

// newServer returns a node that has not started.
func (c *Cluster) newServer(id string, heartbeat time.Duration) *Server {
	c.t.Helper()
	dir := c.t.TempDir()
	o := config.Default()
	o.Node.Name = id
	o.HTTP.Port = freeport.Reserve(c.t)
	o.DNS.Addr = ""
	o.Raft.NodeID = id
	o.Raft.BindAddr = hostPort(freeport.Reserve(c.t))
	o.Raft.HeartbeatTimeout = heartbeat
	o.Raft.ElectionTimeout = heartbeat
	o.Persistence.DataDir = filepath.Join(dir, "data")
	o.Persistence.BackupDir = filepath.Join(dir, "backups")
	o.Persistence.SyncWrites = false
	o.Persistence.MinFreeSpace = 0
	return &Server{t: c.t, cluster: c, options: o}
}

func hostPort(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// ID returns the node's id, which is also its name in the registry: node1, node2 or node3.
func (s *Server) ID() string { return s.options.Raft.NodeID }

// Addr returns the host:port of the node's HTTP API. A restart does not change it.
func (s *Server) Addr() string { return hostPort(s.options.HTTP.Port) }

// Token returns the secret of the management token, or "" without [WithTokens].
func (s *Server) Token() string { return s.cluster.token }

// Client returns a client of this node only, which sends Token. It remains valid after a restart.
func (s *Server) Client() *client.Client { return s.client }

// Engine returns the result of [server.Server.Engine]. Stop closes it, so call Engine again after a
// restart.
func (s *Server) Engine() persistence.Engine { return s.node.Engine() }

// Stop stops the node as SIGTERM would: a leader first transfers its leadership. The node keeps its
// data and its addresses. Stop has no effect on a stopped node.
func (s *Server) Stop() {
	s.t.Helper()
	s.stop(context.Background())
}

func (s *Server) stop(ctx context.Context) {
	s.t.Helper()
	if !s.running {
		return
	}
	s.running = false
	// The node would wait for the clients to close their connections.
	s.client.CloseIdleConnections()
	s.cluster.client.CloseIdleConnections()
	if err := s.node.Shutdown(ctx); err != nil {
		s.t.Errorf("servertest: stopping %s: %v", s.ID(), err)
	}
}

// Start starts the node again if it is stopped. If a majority of the nodes then runs, Start waits
// until they are ready.
func (s *Server) Start() {
	s.t.Helper()
	if !s.running {
		s.start()
	}
	if s.cluster.hasMajority() {
		s.cluster.waitReady()
	}
}

func (s *Server) start() {
	s.t.Helper()
	log := hclog.New(&hclog.LoggerOptions{Output: &s.log, Level: hclog.LevelFromString(s.options.Log.Level)})
	node, err := server.Start(server.Config{Options: s.options, Logger: log})
	if err != nil {
		s.t.Fatalf("servertest: starting %s: %v", s.ID(), err)
	}
	s.node = node
	s.running = true
}
