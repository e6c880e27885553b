package server

import (
	"cmp"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
)

// This file translates the options into the configuration of each part.

// name returns the node's name in the registry: the host's name, unless one is configured.
func (s *Server) name() string {
	host, err := os.Hostname()
	if err != nil || keys.CheckName(host) != nil {
		host = s.store.NodeID()
	}
	return cmp.Or(s.cfg.Node.Name, host)
}

func (s *Server) storeConfig(keys *encryption.Keys, metrics prometheus.Registerer, fatal func(error)) raftstore.Config {
	raft := s.cfg.Raft
	data := s.cfg.Persistence
	return raftstore.Config{
		NodeID:             raft.NodeID,
		DataDir:            data.DataDir,
		InMemory:           s.cfg.InMemory(),
		BindAddr:           raft.BindAddr,
		AdvertiseAddr:      raft.AdvertiseAddr,
		TLS:                s.creds.peers,
		BootstrapToken:     s.creds.firstToken,
		BootstrapSignInKey: s.creds.firstSignInKey,
		SyncWrites:         data.SyncWrites,
		Encryption:         keys,
		Badger:             data.Badger.EngineOptions(),
		History: mvcc.History{Limits: history.Limits{
			Retention: data.HistoryRetention, DiskShare: data.HistoryShare, ShortLived: data.HistoryExclude,
		}},
		MaintenanceInterval: data.Maintenance,
		SnapshotThreshold:   raft.SnapshotThreshold,
		SnapshotInterval:    raft.SnapshotInterval,
		TrailingLogs:        raft.TrailingLogs,
		SnapshotRetention:   raft.SnapshotRetention,
		Heartbeat:           raft.HeartbeatTimeout,
		Election:            raft.ElectionTimeout,
		CommitTimeout:       raft.CommitTimeout,
		MaxAppendEntries:    raft.MaxAppendEntries,
		MinFreeSpace:        int64(data.MinFreeSpace),
		RegistryQuota:       uint64(s.cfg.RegistryQuota),
		Logger:              s.log,
		Registerer:          metrics,
		Fatal:               fatal,
	}
}

func (s *Server) clusterConfig() cluster.Config {
	dataDir := s.cfg.Persistence.DataDir
	if s.cfg.InMemory() {
		dataDir = ""
	}
	cfg := cluster.Config{
		NodeID:          s.store.NodeID(),
		RaftAddr:        s.store.Addr(),
		APIAddr:         s.advertisedAPI(),
		DataDir:         dataDir,
		BootstrapExpect: s.cfg.Raft.BootstrapExpect,
		Join:            s.cfg.Raft.Join,
		Secure:          s.creds.api != nil,
		TLS:             s.creds.peers != nil,
		Permissive:      s.cfg.TLS.Peer.Mode == config.PeerPermissive,
		Version:         s.version,
		Logger:          s.log,
		Audit:           s.audit.Member,
		Backup:          s.backupStatus,
	}
	atRest := s.cfg.Persistence.Encryption
	cfg.Protection = cluster.Protection{
		Tokens:     s.cfg.ACL.Enabled,
		Encryption: atRest.KeyFile != "",
		Audit:      s.cfg.Audit.File != "",
	}
	for _, prefix := range s.cfg.Persistence.HistoryExclude { // JSON cannot carry other bytes
		cfg.Protection.HistoryExclude = append(cfg.Protection.HistoryExclude, strings.ToValidUTF8(prefix, "\ufffd"))
	}
	cfg.AdmitUnencrypted = atRest.AdmitUnencrypted
	if s.creds.api != nil {
		cfg.ClientTLS = s.creds.api.Client
	}
	return cfg
}

// newAPI returns the HTTP server with the native API, the console and Consul's API.
func (s *Server) newAPI(svc *service.Service, metrics *nodeMetrics) *api.Server {
	cfg := api.Config{
		MaxConnections: fair.MaxConnections(),
		AllowedHosts:   s.allowedHosts(),
		LocalProxy:     s.cfg.HTTP.LocalProxy,
		ClientRate:     s.cfg.HTTP.ClientRate,
		Registerer:     metrics,
	}
	if s.creds.api != nil {
		memoryLimit := debug.SetMemoryLimit(-1) // a negative value only reads the limit
		cfg.MaxConnections = maxSecureConnections(cfg.MaxConnections, memoryLimit)
	}
	if s.cfg.ACL.Enabled && s.creds.peers != nil {
		cfg.Nodes = s.store.TakePeer
	}
	s.console = ui.New(svc)
	s.console.Links = s.cfg.HTTP.Links()
	frontends := []api.Frontend{
		native.Frontend(svc, native.Config{
			DNS:        dns.NewResolver(s.dnsConfig(metrics), svc.Registry.Discovery()),
			Registerer: metrics,
			Gatherer:   metrics,
		}),
		s.console.Frontend(),
	}
	frontends = s.withConsul(frontends, svc, metrics)
	return api.New(cfg, svc, frontends...)
}

func (s *Server) serviceConfig() service.Config {
	var options strings.Builder
	_ = s.cfg.Print(&options) // a Builder does not fail
	about := admin.Config{
		Version:       s.version,
		Options:       options.String(),
		MetricsPublic: s.cfg.Metrics.Public,
		HealthTimeout: s.store.MinTimeout() * 4 / 5, // the default must stay below a probe's 1 s
		SharedProcess: !s.allowDebug,
		Warnings:      s.warnings,
		Trouble:       s.trouble,
		BackupDir:     s.cfg.Persistence.BackupDir,
	}
	dir := s.cfg.Persistence.DataDir
	if s.cfg.InMemory() {
		about.PersistenceType = config.TypeMemory
		about.MoveTo = dir
	} else {
		about.PersistenceType = config.TypeBadger
		about.RaftDir = datadir.LogDir(dir)
		about.SnapshotDir = datadir.SnapshotDir(dir)
		about.ReplacedDir = datadir.ReplacedDir(dir)
	}
	return service.Config{
		ACL:              s.cfg.ACL.Enabled,
		Audit:            s.audit,
		Logger:           s.log,
		RegistrationWait: 10 * time.Second,
		ConsulRules:      consulRules,
		Admin:            about,
		Backups:          s.backupsConfig(),
	}
}
