package servertest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/server/config"
)

// Cluster is three nodes that a test can stop and start.
type Cluster struct {
	t      testing.TB
	nodes  []*Server
	client *client.Client

	// The options set these fields.
	token       string
	editNodes   []func(*config.Config)
	editClients []func(*client.Config)
}

// NewCluster starts three voters, and returns when all are ready. They treat their clients as
// remote (http.local_proxy), so that registrations and sessions do not depend on one node.
func NewCluster(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	// A shorter timeout would speed up the start. But each longer pause of a busy machine deposes
	// the leader, and the test's writes then fail with an unknown outcome.
	return newCluster(t, 3, time.Second, options)
}

func newCluster(t testing.TB, size int, heartbeat time.Duration, options []Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	for _, o := range options {
		o.apply(c)
	}
	for i := range size {
		c.nodes = append(c.nodes, c.newServer(fmt.Sprint("node", i+1), heartbeat))
	}
	for _, s := range c.nodes {
		if size > 1 {
			s.options.Raft.BootstrapExpect = size
			s.options.Raft.Join = c.Addrs()
			s.options.HTTP.LocalProxy = true
		}
		for _, edit := range c.editNodes {
			edit(&s.options)
		}
		s.client = c.newClient(s.Addr())
	}
	c.client = c.newClient(c.Addrs()...)
	t.Cleanup(c.close)
	for _, s := range c.nodes {
		s.start()
	}
	c.waitReady()
	return c
}

func (c *Cluster) newClient(addrs ...string) *client.Client {
	c.t.Helper()
	cfg := client.Config{Addresses: addrs, Token: c.token}
	for _, edit := range c.editClients {
		edit(&cfg)
	}
	created, err := client.New(cfg)
	if err != nil {
		c.t.Fatalf("servertest: creating a client: %v", err)
	}
	return created
}

// close stops the nodes without waiting for requests or for a new leader.
func (c *Cluster) close() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, s := range c.nodes {
		s.stop(ended)
		if c.t.Failed() {
			c.t.Logf("log of %s:\n%s", s.ID(), &s.log)
		}
	}
}

// Client returns a client that fails over between the nodes, and sends Token.
func (c *Cluster) Client() *client.Client { return c.client }

// Token returns the secret of the management token, or "" without [WithTokens].
func (c *Cluster) Token() string { return c.token }

// Nodes returns all nodes, including the stopped ones, always in the same order.
func (c *Cluster) Nodes() []*Server { return slices.Clone(c.nodes) }

// Addrs returns the host:port of each node's HTTP API, in the order of Nodes.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, s := range c.nodes {
		addrs = append(addrs, s.Addr())
	}
	return addrs
}

// Leader waits for a leader and returns it. It fails the test if fewer than two nodes run.
func (c *Cluster) Leader() *Server {
	c.t.Helper()
	if !c.hasMajority() {
		c.t.Fatal("servertest: the cluster has no leader, because most of its nodes are stopped")
	}
	begin := time.Now()
	for time.Since(begin) < timeout {
		c.waitReady() // a deposed leader is not ready
		for _, s := range c.running() {
			if s.node.IsLeader() {
				return s
			}
		}
	}
	c.t.Fatalf("servertest: the cluster has no leader after %v", timeout)
	return nil
}

// Followers returns the running nodes other than Leader.
func (c *Cluster) Followers() []*Server {
	c.t.Helper()
	leader := c.Leader()
	return slices.DeleteFunc(c.running(), func(s *Server) bool { return s == leader })
}

func (c *Cluster) running() []*Server {
	return slices.DeleteFunc(c.Nodes(), func(s *Server) bool { return !s.running })
}

func (c *Cluster) hasMajority() bool { return len(c.running()) > len(c.nodes)/2 }

func (c *Cluster) waitReady() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, s := range c.running() {
		if err := s.node.WaitReady(ctx); err != nil {
			c.t.Fatalf("servertest: %v", err)
		}
	}
}
