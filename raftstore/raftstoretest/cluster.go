// Package raftstoretest runs clusters in one process, and stops them with the test.
//
// Use it inside bubble.Test. Outside a bubble the nodes use real sockets, and elections are slow.
//
// This package is not meant for other modules: its API may change in any release.
package raftstoretest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// ClusterID is the id of every cluster made here.
const ClusterID = "test-cluster"

// Cluster is a number of nodes.
type Cluster struct {
	T     testing.TB
	Nodes []*Node
}

// Node is one of them; Store is nil while it is down.
type Node struct {
	ID     string
	Config raftstore.Config
	Store  *raftstore.Store
	Reg    *prometheus.Registry
	// MayDiverge allows the node to differ from the others. Without it, Stop fails the test if the
	// node differs.
	MayDiverge bool

	t    testing.TB
	wire *wire
}

// Config is a node's configuration with timeouts for tests and a log that is
// shown if the test fails and KONSUL_TEST_LOG is set.
func Config(t testing.TB, id string) raftstore.Config {
	t.Helper()
	out := hclog.NewNullLogger()
	if os.Getenv("KONSUL_TEST_LOG") != "" {
		out = hclog.New(&hclog.LoggerOptions{Name: id, Level: hclog.Debug, Output: t.Output()})
	}
	timeout := time.Second
	if !bubble.Inside() {
		timeout = 3 * time.Second // longer than the pauses of a busy machine
	}
	return raftstore.Config{
		NodeID: id, DataDir: filepath.Join(t.TempDir(), id), SyncWrites: true,
		Network: bubble.Network{}, BindAddr: "127.0.0.1:0",
		Heartbeat: timeout, Election: timeout,
		SegmentSize: 1 << 20,
		Badger:      store.BadgerOptions{ValueLogFileSize: 1 << 20},
		Logger:      out,
		Fatal:       func(err error) { panic(fmt.Sprintf("node %s: %v", id, err)) },
	}
}

// Alone shortens the first election of a single node in real time. Such a node cannot lose a lease.
func Alone(cfg *raftstore.Config) {
	if !bubble.Inside() {
		cfg.Heartbeat = 50 * time.Millisecond
	}
}

// New starts n voters and waits until they have caught up with their leader. change
// may adjust each node's configuration; i counts from 0.
func New(t testing.TB, n int, change ...func(i int, c *raftstore.Config)) *Cluster {
	t.Helper()
	return NewInFormat(t, logformat.Newest, n, change...)
}

// NewInFormat is New for a cluster whose log has this format until the test raises it.
func NewInFormat(t testing.TB, format uint32, n int, change ...func(i int, c *raftstore.Config)) *Cluster {
	t.Helper()
	c := &Cluster{T: t}
	var servers []raftstore.Server
	for i := range n {
		cfg := Config(t, fmt.Sprintf("n%d", i+1))
		cfg.BindAddr = bubble.Addr(t) // the address stays the same after a restart
		if n == 1 {
			Alone(&cfg)
		}
		for _, fn := range change {
			fn(i, &cfg)
		}
		node := Start(t, cfg)
		c.Nodes = append(c.Nodes, node)
		servers = append(servers, raftstore.Server{ID: node.ID, Address: node.Store.Addr(), Voter: true})
	}
	for _, node := range c.Nodes {
		if err := node.Store.Bootstrap(ClusterID, format, servers); err != nil {
			t.Fatalf("bootstrapping: %v", err)
		}
	}
	c.Leader()
	for _, node := range c.Nodes {
		testkit.Eventually(t, node.ID+" to catch up", node.Store.Readable)
	}
	return c
}

// Start starts one node and stops it when the test ends.
func Start(t testing.TB, cfg raftstore.Config) *Node {
	t.Helper()
	n := &Node{ID: cfg.NodeID, Config: cfg, t: t, wire: newWire()}
	n.Config.Wrap = n.wire.wrap
	n.Start()
	t.Cleanup(n.Stop)
	return n
}

// Start opens the node's store.
func (n *Node) Start() {
	n.t.Helper()
	if err := n.TryStart(); err != nil {
		n.t.Fatalf("starting %s: %v", n.ID, err)
	}
}

// TryStart opens the node's store, or returns the error.
func (n *Node) TryStart() error {
	n.Reg = prometheus.NewRegistry()
	cfg := n.Config
	cfg.Registerer = n.Reg
	s, err := raftstore.Open(cfg)
	if err != nil {
		return err
	}
	n.Store = s
	return nil
}

// Stop shuts the node down; a second time does nothing.
func (n *Node) Stop() {
	n.t.Helper()
	if n.Store == nil {
		return
	}
	if err := n.Store.Diverged(); err != nil && !n.MayDiverge {
		n.t.Errorf("%s: %v", n.ID, err)
	}
	if err := n.Store.Close(); err != nil {
		n.t.Errorf("stopping %s: %v", n.ID, err)
	}
	n.Store = nil
	bubble.Tick() // let the other nodes detect the stop
}

// Isolate disconnects the node from the others; Rejoin undoes it.
func (n *Node) Isolate() { n.wire.setCut(true) }

// Rejoin undoes Isolate.
func (n *Node) Rejoin() { n.wire.setCut(false) }

// Reset closes the node's connections. New ones succeed.
func (n *Node) Reset() { n.wire.reset() }

// Vanish makes the network drop everything from and to the node, without an error. Appear
// undoes it.
func (n *Node) Vanish() { n.wire.setSwallow(true) }

// Appear undoes Vanish.
func (n *Node) Appear() { n.wire.setSwallow(false) }

// Slow makes each message from the node take d longer.
func (n *Node) Slow(d time.Duration) { n.wire.slow.Store(int64(d)) }

// LimitRate makes the node send at most this many bytes a second on each connection.
func (n *Node) LimitRate(bytesPerSecond int64) {
	n.wire.perByte.Store(int64(time.Second) / bytesPerSecond)
}

// LoseLargeMessages makes the network drop the node's messages that are longer than mtu bytes.
func (n *Node) LoseLargeMessages(mtu int64) { n.wire.mtu.Store(mtu) }

// Delay makes each message take a random time of up to d. Without it a request in a bubble takes no
// time, so a fault meets no request in progress.
func (c *Cluster) Delay(d time.Duration) {
	for _, n := range c.Nodes {
		n.wire.delay.Store(int64(d))
	}
}

// Up are the nodes that run.
func (c *Cluster) Up() []*Node {
	var out []*Node
	for _, n := range c.Nodes {
		if n.Store != nil {
			out = append(out, n)
		}
	}
	return out
}

// Leader waits for a leader that is ready.
func (c *Cluster) Leader(except ...*Node) *Node {
	c.T.Helper()
	var leader *Node
	testkit.Eventually(c.T, "a leader", func() error {
		bubble.Tick() // an election or a transfer in progress ends
		for _, n := range c.Up() {
			if n.Store.IsLeader() && !slices.Contains(except, n) {
				leader = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

// Followers are the nodes that run and do not lead.
func (c *Cluster) Followers() []*Node {
	c.T.Helper()
	leader := c.Leader()
	var out []*Node
	for _, n := range c.Up() {
		if n != leader {
			out = append(out, n)
		}
	}
	return out
}

// MoveTo makes n the leader.
func (c *Cluster) MoveTo(n *Node) {
	c.T.Helper()
	testkit.Eventually(c.T, n.ID+" to lead", func() error {
		if c.Leader() == n {
			return nil
		}
		if err := c.Leader().Store.Transfer(c.T.Context(), n.ID); err != nil {
			return err
		}
		return errors.New("transfer has not ended")
	})
}

// Put writes a key through the node and returns the entry's index. In a bubble it waits for the
// next tick first, so that a loop of writes does not stop the clock.
func (n *Node) Put(key, value string) (uint64, error) {
	bubble.Tick()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	res, err := n.Store.Apply(ctx, raftstore.Own("test", Set(key, value)))
	if err != nil {
		return 0, err
	}
	return res.Index, nil
}

// MustPut is Put that cannot fail.
func (n *Node) MustPut(key, value string) uint64 {
	n.t.Helper()
	index, err := n.Put(key, value)
	if err != nil {
		n.t.Fatalf("put on %s: %v", n.ID, err)
	}
	return index
}

// Set is the command that sets one key.
func Set(key, value string) *command.Txn {
	return &command.Txn{Then: []*command.Op{{Kind: command.Op_SET, Key: []byte(key), Value: []byte(value)}}}
}

// Get reads a key through the node; "" means absent.
func (n *Node) Get(key string, o raftstore.ReadOptions) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	v, _, err := n.Store.View(ctx, o)
	if err != nil {
		return "", err
	}
	defer v.Close()
	kv, err := v.KV([]byte(key))
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return string(kv.Value), nil
}

// MustGet is a linearizable Get that cannot fail.
func (n *Node) MustGet(key string) string {
	n.t.Helper()
	v, err := n.Get(key, raftstore.ReadOptions{})
	if err != nil {
		n.t.Fatalf("get on %s: %v", n.ID, err)
	}
	return v
}

// CheckEqual waits until all running nodes have all entries that the leader has committed, and
// fails if their states differ.
func (c *Cluster) CheckEqual() {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	index, err := c.Leader().Store.ReadIndex(ctx)
	if err != nil {
		c.T.Fatalf("read index: %v", err)
	}
	var want [32]byte
	for i, n := range c.Up() {
		if err := n.Store.DB().WaitPublished(ctx, index); err != nil {
			c.T.Fatalf("%s did not get to index %d: %v", n.ID, index, err)
		}
		sum, records, err := n.Store.DB().Digest(ctx, index)
		if err != nil {
			c.T.Fatalf("digest of %s: %v", n.ID, err)
		}
		if i == 0 {
			want = sum
		} else if sum != want {
			c.T.Errorf("%s differs from %s at index %d (%d records)", n.ID, c.Up()[0].ID, index, records)
		}
	}
}
