package api_test

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// dropRule reports whether the network drops the data from one Raft address to another, on a
// connection that dialer has opened.
type dropRule func(from, to, dialer string) bool

// lossyCluster is a cluster with the API of each node, on a network that drops data by a rule.
type lossyCluster struct {
	*clustertest.Cluster
	servers map[*clustertest.Node]*apitest.Server

	mu    sync.Mutex
	rule  dropRule
	conns []net.Conn
}

func startLossyCluster(t *testing.T, nodes int, change func(*raftstore.Config)) *lossyCluster {
	t.Helper()
	c := &lossyCluster{servers: make(map[*clustertest.Node]*apitest.Server)}
	c.Cluster = clustertest.Started(t, clustertest.Options{Nodes: nodes, Store: func(cfg *raftstore.Config) {
		own := cfg.BindAddr
		cfg.Wrap = func(conn net.Conn, dialled string) (net.Conn, error) { return c.wrap(conn, own, dialled), nil }
		change(cfg)
	}})
	for _, n := range c.Nodes {
		c.servers[n] = apitest.Serve(t, apitest.New(apitest.Config{}, service.NodeOf(n.Store), n.Manager))
	}
	t.Cleanup(c.heal)
	return c
}

func (c *lossyCluster) wrap(conn net.Conn, own, dialled string) net.Conn {
	if dialled == "" {
		return conn // only the dialer knows both addresses
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conns = append(c.conns, conn)
	return &lossyConn{Conn: conn, cluster: c, own: own, peer: dialled}
}

func (c *lossyCluster) partition(rule dropRule) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rule = rule
}

// heal ends the partition. It closes all connections, because they may have lost data.
func (c *lossyCluster) heal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close()
	}
	c.rule, c.conns = nil, nil
}

func (c *lossyCluster) drops(from, to, dialer string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rule != nil && c.rule(from, to, dialer)
}

type lossyConn struct {
	net.Conn
	cluster   *lossyCluster
	own, peer string
}

func (c *lossyConn) Write(b []byte) (int, error) {
	if c.cluster.drops(c.own, c.peer, c.own) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *lossyConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.cluster.drops(c.peer, c.own, c.own) {
			return n, err
		}
	}
}

// split separates the nodes with these addresses from the others.
func split(group ...string) dropRule {
	return func(from, to, _ string) bool { return slices.Contains(group, from) != slices.Contains(group, to) }
}

// The watches of a node without a majority end, so that their clients move to another node. The
// watches of the majority continue.
func TestWatchesEndWithoutAMajority(t *testing.T) {
	testkit.Long(t)
	// Each case returns its rule and the nodes that it cuts off from the majority.
	cases := map[string]func(leader, follower string) (dropRule, []string){
		"an isolated leader":    func(l, _ string) (dropRule, []string) { return split(l), []string{l} },
		"an isolated follower":  func(_, f string) (dropRule, []string) { return split(f), []string{f} },
		"a leader's small side": func(l, f string) (dropRule, []string) { return split(l, f), []string{l, f} },
		"a leader that only sends": func(l, _ string) (dropRule, []string) {
			return func(_, to, _ string) bool { return to == l }, []string{l}
		},
		"a follower that only receives": func(_, f string) (dropRule, []string) {
			return func(from, _, _ string) bool { return from == f }, []string{f}
		},
		"a follower that accepts no connections": func(_, f string) (dropRule, []string) {
			return func(from, to, dialer string) bool { return dialer != f && (from == f || to == f) }, []string{f}
		},
	}
	bubble.Test(t, func(t *testing.T) {
		c := startLossyCluster(t, 5, func(*raftstore.Config) {})
		for name, partition := range cases {
			rule, cutOff := partition(c.Leader().Raft, c.Followers()[0].Raft)
			c.checkWatches(t, name, rule, cutOff)
			c.heal()
			c.WaitLeader(c.Nodes...)
		}
	})
}

// checkWatches watches a key at every node, starts a partition, and writes the key.
func (c *lossyCluster) checkWatches(t *testing.T, name string, rule dropRule, cutOff []string) {
	t.Helper()
	watches := make(map[*clustertest.Node]*apitest.Events)
	var writer *clustertest.Node
	for _, n := range c.Nodes {
		testkit.Until(t, "a readable node", func() bool { return c.servers[n].Get("/kv").Status == 200 })
		watches[n] = c.servers[n].Watch("/watch?key=k")
		defer watches[n].Close()
		if !slices.Contains(cutOff, n.Raft) {
			writer = n
		}
	}
	c.partition(rule)
	begin := time.Now()
	time.Sleep(3 * time.Second) // an election
	testkit.Until(t, "a write", func() bool { return c.servers[writer].Put("/kv/k", "v").Status == 200 })
	for n, w := range watches {
		if slices.Contains(cutOff, n.Raft) {
			require.Contains(t, w.Next().Data, `"code":"no_leader"`, name)
		} else {
			require.Equal(t, "put", w.Next().Event, name)
		}
	}
	require.Less(t, time.Since(begin), 13*time.Second, name)
}

func TestAWatchResumesElsewhereAfterASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startLossyCluster(t, 3, func(cfg *raftstore.Config) { cfg.TrailingLogs, cfg.MaxAppendEntries = 4, 4 })
		lagging := c.Followers()[0]
		leader, follower := c.servers[c.Leader()], c.servers[lagging]
		resume := fmt.Sprint("/watch?key=k&from=", leader.Put("/kv/k", "v").Want(200).Index())
		follower.Get("/kv/k").Want(200)
		watch := follower.Watch(resume)
		c.partition(split(lagging.Raft))
		var missed []string
		for range 20 {
			missed = append(missed, fmt.Sprint(leader.Put("/kv/k", "v").Want(200).Index()))
		}
		leader.Post("/cluster/snapshot", "").Want(200)
		c.heal()

		f := watch.Next()
		for f.Event == "put" { // the leader may repeat a request with entries from before the snapshot
			require.Equal(t, missed[0], f.ID)
			resume, missed = "/watch?key=k&from="+f.ID, missed[1:]
			f = watch.Next()
		}
		require.Contains(t, f.Data, `"code":"not_ready"`)
		follower.Get(resume).Want(503, "not_ready")
		watch = leader.Watch(resume)
		for _, index := range missed {
			require.Equal(t, index, watch.Next().ID)
		}

		// The snapshot has the time of the key, and the annotation that turns this time into an
		// index.
		written := leader.Get("/kv/k").Want(200).String("time")
		require.Equal(t, written, follower.Get("/kv/k?at="+written).Want(200).String("time"))
	})
}

// Behind a load balancer, the next page of a stale list may come from a node that is behind.
func TestAStaleListContinuesAtANodeThatIsBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startLossyCluster(t, 3, func(*raftstore.Config) {})
		lagging := c.Followers()[0]
		leader, follower := c.servers[c.Leader()], c.servers[lagging]
		follower.Get("/kv").Want(200)
		c.partition(split(lagging.Raft))
		page := fmt.Sprint("/kv?consistency=stale&at=", leader.Put("/kv/k", "v").Want(200).Index())
		follower.Get(page).Want(503, "no_leader") // a client retries this error, but not bad_request
		c.heal()
		testkit.Until(t, "the page", func() bool { return follower.Get(page).Status == 200 })
		follower.Get("/kv?consistency=stale&at=1000000").Want(400, "bad_request")
	})
}
