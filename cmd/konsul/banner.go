//go:build !windows

package main

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// announceStart logs the version and warnings about the configuration, before anything is opened.
func (n *node) announceStart() {
	n.log.Info("konsul is starting", "version", programVersion(), "go", runtime.Version(), "pid", os.Getpid())
	if n.cfg.InMemory() {
		n.log.Warn("all data is in memory and is lost when this node stops (persistence.enabled, persistence.type)")
	} else if !n.cfg.Persistence.SyncWrites {
		n.log.Warn("sync_writes is off: a power cut can lose acknowledged writes (persistence.sync_writes)")
	}
	for _, warning := range warnings(n.cfg) {
		n.log.Warn(warning)
	}
	if n.cfg.BackupsWithData() {
		n.log.Warn("backups are kept in the data directory: they are lost with it, and `konsul cluster reset` moves them " +
			"to damaged-TIME (persistence.backup_dir)")
	}
	if free, required := n.cfg.Persistence.MinFreeSpace, n.cfg.Headroom(); !n.cfg.InMemory() && free > 0 && free < required {
		n.log.Warn("min_free_space is less than the engine needs with this tuning: on a full disk, accepted writes may "+
			"stall (persistence.min_free_space)",
			"min_free_space", free.String(), "needed", required.String())
	}
}

// announceNode logs the node's id and addresses, once its data directory is open.
func (n *node) announceNode() {
	n.log.Info("addresses", "api", n.scheme()+n.apiAddr(), "api_advertised", n.advertisedAPI(),
		"raft", n.cfg.Raft.BindAddr, "raft_advertised", n.store.Addr(), "raft_tls", n.cfg.PeerSecured(), "tokens", n.cfg.ACL.Enabled)
	clusterID := n.store.ClusterID()
	if clusterID == "" {
		clusterID = "none yet"
	}
	n.log.Info("node", "id", n.store.NodeID(), "cluster_id", clusterID, "bootstrap_expect", n.cfg.Raft.BootstrapExpect,
		"join", slices.Concat([]string{}, n.cfg.Raft.Join))
	n.log.Info("storage", "data_dir", n.dataDir(), "durability", n.durability(), "encrypted", n.cfg.Persistence.Encryption.KeyFile != "")
}

func (n *node) dataDir() string {
	if n.cfg.InMemory() {
		return "none"
	}
	dir, err := filepath.Abs(n.cfg.Persistence.DataDir)
	if err != nil {
		return n.cfg.Persistence.DataDir
	}
	return dir
}

// durability describes what an acknowledged write survives.
func (n *node) durability() string {
	switch {
	case n.cfg.InMemory():
		return "none: memory only"
	case n.cfg.Persistence.SyncWrites:
		return "fsync before a write is acknowledged"
	default:
		return "no fsync: survives a crash of the process, not a power cut"
	}
}
