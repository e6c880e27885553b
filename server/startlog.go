package server

import (
	"cmp"
	"path/filepath"
	"slices"
)

// logConfigWarnings warns about options and limits that put data at risk.
func (s *Server) logConfigWarnings() {
	if s.cfg.InMemory() {
		s.log.Warn("all data is in memory and is lost when this node stops (persistence.enabled, persistence.type)")
	} else if !s.cfg.Persistence.SyncWrites {
		s.log.Warn("sync_writes is off: a power cut can lose acknowledged writes (persistence.sync_writes)")
	}
	for _, warning := range s.startWarnings {
		s.log.Warn(warning)
	}
	if s.cfg.BackupsWithData() {
		s.log.Warn("backups are kept in the data directory: " +
			"they are lost with it, and `konsul cluster reset` moves them to damaged-TIME (persistence.backup_dir)")
	}
	free := s.cfg.Persistence.MinFreeSpace
	required := s.cfg.Headroom()
	if !s.cfg.InMemory() && free > 0 && free < required {
		s.log.Warn("min_free_space is less than the engine needs with this tuning: "+
			"on a full disk, accepted writes may stall (persistence.min_free_space)",
			"min_free_space", free.String(), "needed", required.String())
	}
}

// logIdentity logs the node's id and addresses, once its data directory is open.
func (s *Server) logIdentity() {
	s.log.Info("addresses", "api", s.scheme()+s.Addr(), "api_advertised", s.advertisedAPI(),
		"raft", s.cfg.Raft.BindAddr, "raft_advertised", s.store.Addr(), "raft_tls", s.cfg.PeerSecured(),
		"tokens", s.cfg.ACL.Enabled)
	clusterID := cmp.Or(s.store.ClusterID(), "none yet")
	s.log.Info("node", "id", s.store.NodeID(), "cluster_id", clusterID, "bootstrap_expect", s.cfg.Raft.BootstrapExpect,
		"join", slices.Concat([]string{}, s.cfg.Raft.Join))
	s.log.Info("storage", "data_dir", s.dataDir(), "durability", s.durability(),
		"encrypted", s.cfg.Persistence.Encryption.KeyFile != "")
}

// consoleURL returns the URL at which a browser on this machine opens the console.
func (s *Server) consoleURL() string {
	url := s.localAPI() + "/ui/"
	if s.scheme() == "" {
		return "http://" + url
	}
	return url
}

func (s *Server) dataDir() string {
	if s.cfg.InMemory() {
		return "none"
	}
	dir, err := filepath.Abs(s.cfg.Persistence.DataDir)
	if err != nil {
		return s.cfg.Persistence.DataDir
	}
	return dir
}

// durability describes what an acknowledged write survives.
func (s *Server) durability() string {
	switch {
	case s.cfg.InMemory():
		return "none: memory only"
	case s.cfg.Persistence.SyncWrites:
		return "fsync before a write is acknowledged"
	default:
		return "no fsync: survives a crash of the process, not a power cut"
	}
}
