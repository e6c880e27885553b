package harness

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// Options configure a cluster. The zero value is one plain node.
type Options struct {
	Nodes   int
	Variant Variant
	Env     map[string]string    // settings of every node
	DataDir func(i int) string   // default: a new directory below t.TempDir
	Prefix  func(i int) []string // command before the binary ("ip", "netns", "exec", NAME)
	Host    func(i int) string   // default: a separate loopback address

	AgentPrefix []string // command before a host agent; default: the Prefix of the first node
}

// Cluster is a set of nodes with one configuration.
type Cluster struct {
	Nodes []*Node
	t     testing.TB
	o     Options
	root  string
	hosts func(i int) string
}

// New creates the nodes without starting them. Each keeps its ports while it is down. All have the
// same join list, which includes their own address.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Nodes == 0 {
		o.Nodes = 1
	}
	c := &Cluster{t: t, o: o, root: t.TempDir(), hosts: o.Host}
	if c.hosts == nil {
		c.hosts = loopback
	}
	for i := range o.Nodes {
		c.add(i)
	}
	if o.Nodes > 1 {
		for _, n := range c.Nodes {
			n.env["KONSUL_JOIN"] = c.Addresses()
			n.env["KONSUL_BOOTSTRAP_EXPECT"] = strconv.Itoa(o.Nodes)
		}
	}
	return c
}

// Start creates a cluster, starts it and waits until every node is ready.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := New(t, o)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	return c
}

// AddNode creates another node, which joins the others when it is started.
func (c *Cluster) AddNode() *Node {
	join := c.Addresses()
	n := c.add(len(c.Nodes))
	n.env["KONSUL_JOIN"] = join
	return n
}

// StartHostAgent starts a host agent of the cluster, and waits until it forwards requests. The
// agent is not one of Nodes.
func (c *Cluster) StartHostAgent(name string, flags ...string) *Node {
	c.t.Helper()
	n := &Node{
		Name: name, HTTP: "127.0.0.1:" + testkit.Port(c.t), DNS: "127.0.0.1:" + testkit.Port(c.t), Dir: c.t.TempDir(),
		t: c.t, binary: Binary(c.t, c.o.Variant), prefix: c.o.AgentPrefix,
	}
	if n.prefix == nil {
		n.prefix = c.Nodes[0].prefix
	}
	n.Client, n.DataDir, n.LogFile = NewClient(n.HTTP), filepath.Join(n.Dir, "data"), filepath.Join(n.Dir, "log")
	n.args = append([]string{
		"host-agent", "--servers", c.Addresses(), "--node-name", name, "--data-dir", n.DataDir, "--http-addr", n.HTTP,
		"--dns-addr", n.DNS,
	}, flags...)
	c.t.Cleanup(n.cleanup)
	n.Start()
	n.WaitReady(testkit.Timeout)
	return n
}

// add creates node i.
func (c *Cluster) add(i int) *Node {
	c.t.Helper()
	host, port := c.hosts(i), testkit.Port(c.t)
	n := &Node{
		Name:   fmt.Sprintf("node%d", i+1),
		HTTP:   net.JoinHostPort(host, port),
		Raft:   net.JoinHostPort(host, testkit.Port(c.t)),
		t:      c.t,
		binary: Binary(c.t, c.o.Variant),
		env:    map[string]string{},
	}
	n.Client = NewClient(n.HTTP)
	n.Dir = filepath.Join(c.root, n.Name)
	if err := os.Mkdir(n.Dir, 0o700); err != nil {
		c.t.Fatal(err)
	}
	n.DataDir, n.LogFile = filepath.Join(n.Dir, "data"), filepath.Join(n.Dir, "log")
	if c.o.DataDir != nil {
		n.DataDir = c.o.DataDir(i)
	}
	if c.o.Prefix != nil {
		n.prefix = c.o.Prefix(i)
	}
	if !net.ParseIP(host).IsLoopback() { // a Network; Env may still turn tokens on
		n.env["KONSUL_ACL_ENABLED"] = "false"
	}
	maps.Copy(n.env, c.o.Env)
	n.env["KONSUL_HOST"], n.env["KONSUL_PORT"] = host, port
	n.env["KONSUL_RAFT_BIND_ADDR"] = n.Raft
	n.env["KONSUL_DATA_DIR"] = n.DataDir
	n.DNS = net.JoinHostPort(host, testkit.Port(c.t))
	n.env["KONSUL_DNS_ADDR"] = n.DNS
	c.Nodes = append(c.Nodes, n)
	c.t.Cleanup(n.cleanup)
	return n
}

// Addresses returns the join list: every node's API address.
func (c *Cluster) Addresses() string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.HTTP)
	}
	return strings.Join(list, ",")
}

// WaitReady waits until every running node is ready.
func (c *Cluster) WaitReady(d time.Duration) {
	c.t.Helper()
	deadline := time.Now().Add(d)
	for _, n := range c.Nodes {
		if n.Running() {
			n.WaitReady(time.Until(deadline))
		}
	}
}

// Other returns a running node that is not among the given ones.
func (c *Cluster) Other(not ...*Node) *Node {
	c.t.Helper()
next:
	for _, i := range rand.Perm(len(c.Nodes)) {
		for _, n := range not {
			if c.Nodes[i] == n {
				continue next
			}
		}
		if c.Nodes[i].Running() {
			return c.Nodes[i]
		}
	}
	c.t.Fatal("no other node is running")
	return nil
}

// loopback returns the address of node i. Only Linux has more than one loopback address by default.
func loopback(i int) string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	return "127.0.1." + strconv.Itoa(i+1)
}
