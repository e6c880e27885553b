package apitest

import (
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// StartCluster serves the API of every node of a real cluster.
func StartCluster(t *testing.T, n int) (*clustertest.Cluster, []*Server) {
	t.Helper()
	return StartClusterWith(t, n, Config{})
}

// StartClusterWith is StartCluster with a configuration.
func StartClusterWith(t *testing.T, n int, cfg Config) (*clustertest.Cluster, []*Server) {
	t.Helper()
	var registries []*prometheus.Registry
	c := clustertest.Started(t, clustertest.Options{Nodes: n, Store: func(c *raftstore.Config) {
		reg := prometheus.NewRegistry()
		registries = append(registries, reg)
		c.Registerer = reg
	}})
	var servers []*Server
	for i, node := range c.Nodes {
		cfg := cfg
		cfg.Service.Admin.Version = "test"
		cfg.Service.Admin.RaftDir = filepath.Join(node.Dir, "raft")
		cfg.Native.Registerer = registries[i]
		cfg.Native.Gatherer = registries[i]
		servers = append(servers, Serve(t, New(cfg, service.NodeOf(node.Store), node.Manager)))
	}
	return c, servers
}

// SomeCluster responds to every request successfully.
func SomeCluster() *Cluster {
	peer := cluster.Peer{ID: "n1", Address: "a:1", APIAddress: "a:2", Voter: true, Leader: true, Healthy: true}
	return &Cluster{
		StatusFunc:   func() cluster.Status { return cluster.Status{NodeID: "n1", Peers: []cluster.Peer{peer}} },
		PeersFunc:    func() []cluster.Peer { return []cluster.Peer{peer} },
		LeaderFunc:   func() (wire.Leader, error) { return wire.Leader{ID: "n1"}, nil },
		TransferFunc: func(to string) (string, error) { return to, nil },
		SnapshotFunc: func() (uint64, error) { return 7, nil },
	}
}
