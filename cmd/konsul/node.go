//go:build !windows

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/audit"
	"github.com/neogan74/konsul/api/consul"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/admin"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/catalog"
	"github.com/neogan74/konsul/cluster/checks"
	"github.com/neogan74/konsul/cmd/konsul/internal/config"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// node has the parts of a running node. A field is nil until its step of the start is done.
type node struct {
	cfg      *config.Result
	creds    credentials
	log      hclog.Logger
	listener net.Listener
	certs    *certs.Files // creds.api; nil without HTTPS
	store    *raftstore.Store
	cluster  *cluster.Manager
	service  *service.Service
	api      *api.Server
	console  *ui.Console
	http     *http.Server
	dns      *dns.Server // nil without DNS
	audit    *audit.Log  // nil without audit.file

	checks  *checks.Runner
	catalog *catalog.Catalog

	backups   *backup.Dir
	backupTo  backup.Store
	schedule  *backup.Schedule
	scheduled chan struct{} // closed when the schedule of backups has ended

	leaveCluster context.CancelFunc // ends cluster.Run
	managed      chan struct{}      // closed when cluster.Run has ended
	broken       chan error         // the error of a failed part
}

// startNode starts the parts; each needs the ones before. The caller must stop the returned node,
// also after an error.
func startNode(cfg *config.Result, creds credentials, log hclog.Logger, fatal func(error)) (*node, error) {
	n := &node{cfg: cfg, creds: creds, certs: creds.api, log: log, broken: make(chan error, 2)}
	n.announceStart()

	// 1. Make the data directory private before anything is written to it.
	if err := prepareDataDir(cfg, log); err != nil {
		return n, err
	}
	awaitPredecessor(cfg, log)
	// 2. Listen on the API's port, so that a port in use is found before a large log is replayed,
	// and because the node has to announce its address. Clients that connect before step 7 wait in
	// the listener's queue.
	var err error
	n.listener, err = listenAPI(cfg.HTTP)
	if err != nil {
		return n, err
	}
	// 3. Make the registry in which the parts register their metrics.
	metrics, err := newMetrics()
	if err != nil {
		return n, err
	}
	registerOpen(cfg, metrics)
	if cfg.Audit.File != "" {
		n.audit = audit.Open(audit.Config{Path: cfg.Audit.File, Required: cfg.Audit.Required, Logger: log, Registerer: metrics})
	}
	n.registerExpiry(metrics)
	// 4. Read the master keys, if data is encrypted at rest.
	keys, err := n.masterKeys()
	if err != nil {
		return n, err
	}
	// Remove incomplete backups before the engine checks the free space: they may be what fills the
	// disk.
	if err := n.openBackups(keys); err != nil {
		return n, err
	}
	// 5. Start engine, log and Raft: this locks the data directory and replays the log. Membership
	// needs its state.
	n.store, err = raftstore.Open(n.storeConfig(keys, metrics, fatal))
	if err != nil {
		return n, explainOpen(cfg, err)
	}
	n.announceNode()
	n.sweepSpool()
	n.planBackups(metrics)
	// 6. Register the methods of the membership. Its background work starts in step 8.
	n.cluster = cluster.New(n.clusterConfig(), n.store)
	metrics.MustRegister(n.cluster)
	svc := service.New(n.serviceConfig(), service.NodeOf(n.store), n.cluster)
	n.service = svc
	if err := n.startDNS(svc, metrics); err != nil {
		return n, err
	}
	// 7. Serve the API before forming or joining a cluster, because nodes find each other through
	// it.
	n.api = n.newAPI(svc, metrics)
	n.console.Start(n.api.Traffic(), n.store.AppendTimes())
	n.http = n.api.HTTPServer()
	limited := n.api.Limit(n.listener)
	go func() {
		if err := n.serveAPI(limited); !errors.Is(err, http.ErrServerClosed) {
			n.broken <- fmt.Errorf("serving the API: %w", err)
		}
	}()
	// 8. Form a cluster, join one, or continue in the existing one.
	ctx, cancel := context.WithCancel(context.Background())
	n.leaveCluster, n.managed = cancel, make(chan struct{})
	go func() {
		defer close(n.managed)
		if err := n.cluster.Run(ctx); err != nil {
			n.broken <- fmt.Errorf("cluster membership: %w", err)
		}
	}()
	if n.certs != nil {
		go n.certs.Watch(ctx)
	}
	go n.logTokenWarnings(ctx)
	// 9. Start the schedule of backups, which waits until the node is in a cluster.
	n.scheduled = make(chan struct{})
	go func() {
		defer close(n.scheduled)
		n.schedule.Run(ctx)
	}()
	// 10. Start this node's share of the checks. They wait until the node is ready.
	n.checks, err = checks.Start(n.store, log, maxConnections()/16, metrics)
	if err != nil {
		return n, err
	}
	// 11. Register this node for programs written for Consul, and start reconciling the catalog
	// with the health of nodes.
	n.catalog = catalog.Start(n.store, catalog.Config{Name: n.name(), Meta: cfg.Node.MetaPairs()}, log)
	log.Info("serving", "api", n.scheme()+n.apiAddr())
	n.noteAddress()
	return n, nil
}

// wait returns drain_delay after asked is closed, or with the error of a failed part. During the
// delay the node is not ready but serves, because load balancers notice the change late.
func (n *node) wait(asked <-chan struct{}) error {
	select {
	case <-asked:
	case err := <-n.broken:
		return err
	}
	n.service.Admin.Withdraw()
	if n.cfg.DrainDelay > 0 {
		n.log.Info("not ready; serving until the delay is over", "drain_delay", n.cfg.DrainDelay)
	}
	select {
	case <-time.After(n.cfg.DrainDelay):
		return nil
	case err := <-n.broken:
		return err
	}
}

// stop stops the parts, each after those that use it. ctx bounds the wait for open requests, the
// transfer of leadership and leaving. Acknowledged writes are on disk already.
func (n *node) stop(ctx context.Context) error {
	var errs []error
	// 1. Become not ready, end watches, and close each connection with its next response, so that
	// clients connect to other nodes.
	if n.api != nil {
		n.api.Drain()
		n.api.Settle(ctx)
		n.console.Close()
	}
	if n.dns != nil {
		if err := n.dns.Close(ctx); err != nil {
			n.log.Warn("some DNS queries were cut off", "error", err)
		}
	}
	// 2. Accept no more connections. Open requests continue: while leadership moves in step 3, this
	// node forwards them to the next leader.
	served := make(chan error, 1)
	if n.http != nil {
		go func() { served <- n.http.Shutdown(ctx) }()
	} else {
		served <- n.closeListener()
	}
	// 3. Transfer leadership, or leave the cluster, so that the others need not wait for an
	// election timeout.
	if n.cluster != nil {
		n.handOver(ctx)
	}
	// 4. Wait for open requests, which use the parts below.
	if err := <-served; err != nil {
		n.log.Warn("some requests were cut off", "error", err)
		_ = n.http.Close()
	}
	n.audit.Close()
	// 5. Stop the catalog, the checks and the membership, which write through the store.
	if n.catalog != nil {
		n.catalog.Close()
	}
	if n.checks != nil {
		n.checks.Close()
	}
	if n.leaveCluster != nil {
		n.leaveCluster()
		<-n.managed
	}
	// 6. End the schedule of backups, and save the writes since its last increment.
	if n.scheduled != nil {
		select {
		case <-n.scheduled:
		case <-ctx.Done(): // a write to a network file system cannot be cancelled
		}
		n.saveLastBackup()
	}
	// 7. Stop Raft, the engine and the log, and then unlock the data directory.
	if n.store != nil {
		errs = append(errs, wrap("closing the node", n.store.Shutdown(ctx)))
	}
	return errors.Join(errs...)
}

// handOver leaves the cluster if that is configured, or else transfers leadership if this node
// leads. If it fails, the others elect a leader after their timeout.
func (n *node) handOver(ctx context.Context) {
	if n.cfg.LeaveOnTerminate {
		err := n.cluster.LeaveSelf(ctx)
		switch {
		case err == nil:
			n.log.Info("left the cluster")
		case errors.Is(err, cluster.ErrLastVoter):
			n.log.Info("not leaving the cluster, because this node is the only member")
		default:
			n.log.Warn("leaving the cluster failed; stopping anyway", "error", err)
		}
		return
	}
	servers, err := n.store.Servers()
	if err != nil || len(servers) < 2 || !n.store.IsLeader() {
		return
	}
	// Short, because no node responds if the complete cluster is stopped at once.
	ctx, cancel := context.WithTimeout(ctx, max(transferTimeout, n.store.MinTimeout()))
	defer cancel()
	if err := n.store.Transfer(ctx, ""); err != nil {
		n.log.Warn("transferring leadership failed; stopping anyway", "error", err)
		return
	}
	n.log.Info("leadership transferred")
}

func (n *node) closeListener() error {
	if n.listener == nil {
		return nil
	}
	return n.listener.Close()
}

// name returns the node's name in the catalog: the host's name, unless one is configured.
func (n *node) name() string {
	host, err := os.Hostname()
	if err != nil || keys.CheckName(host) != nil {
		host = n.store.NodeID()
	}
	return cmp.Or(n.cfg.Node.Name, host)
}

func (n *node) storeConfig(keys *encryption.Keys, metrics *prometheus.Registry, fatal func(error)) raftstore.Config {
	raft, data := n.cfg.Raft, n.cfg.Persistence
	return raftstore.Config{
		NodeID: raft.NodeID, DataDir: data.DataDir, InMemory: n.cfg.InMemory(),
		BindAddr: raft.BindAddr, AdvertiseAddr: raft.AdvertiseAddr, TLS: n.creds.peers, BootstrapToken: n.creds.firstToken,
		SyncWrites: data.SyncWrites, Encryption: keys,
		Badger: data.Badger.EngineOptions(), History: mvcc.History{DiskShare: data.HistoryShare}, MaintenanceInterval: data.Maintenance,
		SnapshotThreshold: raft.SnapshotThreshold, SnapshotInterval: raft.SnapshotInterval,
		TrailingLogs: raft.TrailingLogs, SnapshotRetention: raft.SnapshotRetention,
		Heartbeat: raft.HeartbeatTimeout, Election: raft.ElectionTimeout,
		LeaderLease: raft.LeaderLeaseTimeout, CommitTimeout: raft.CommitTimeout,
		MaxAppendEntries: raft.MaxAppendEntries, MinFreeSpace: int64(data.MinFreeSpace), RegistryQuota: uint64(n.cfg.RegistryQuota),
		Logger: n.log, Registerer: metrics, Fatal: fatal,
	}
}

// masterKeys reads the key file; nil if none is configured.
func (n *node) masterKeys() (*encryption.Keys, error) {
	path := n.cfg.Persistence.Encryption.KeyFile
	if path == "" {
		return nil, nil
	}
	keys, err := encryption.ReadKeyFile(path)
	if err != nil {
		return nil, secretfile.Explain(fmt.Errorf("%w (persistence.encryption.key_file)", err))
	}
	if keys.Exposed {
		n.log.Warn("other users of this machine can read the key file: chmod 600", "path", path)
	}
	return keys, nil
}

func (n *node) clusterConfig() cluster.Config {
	dataDir := n.cfg.Persistence.DataDir
	if n.cfg.InMemory() {
		dataDir = ""
	}
	cfg := cluster.Config{
		NodeID: n.store.NodeID(), RaftAddr: n.store.Addr(), APIAddr: n.advertisedAPI(), DataDir: dataDir,
		BootstrapExpect: n.cfg.Raft.BootstrapExpect, Join: n.cfg.Raft.Join, Secure: n.certs != nil,
		TLS: n.creds.peers != nil, Permissive: n.cfg.TLS.Peer.Mode == config.PeerPermissive,
		Version: programVersion(), Logger: n.log, Audit: n.audit.Member, Backup: n.backupStatus,
	}
	if n.certs != nil {
		cfg.ClientTLS = n.certs.Client
	}
	return cfg
}

// newAPI returns the HTTP server with the native API, the console and Consul's API.
func (n *node) newAPI(svc *service.Service, metrics *prometheus.Registry) *api.Server {
	cfg := api.Config{
		MaxConnections: maxConnections(), AllowedHosts: n.allowedHosts(), LocalProxy: n.cfg.HTTP.LocalProxy,
		ClientShare: n.cfg.HTTP.ClientShare, ClientRate: n.cfg.HTTP.ClientRate, Registerer: metrics,
	}
	if n.certs != nil {
		cfg.MaxConnections = maxSecureConnections(cfg.MaxConnections, debug.SetMemoryLimit(-1))
	}
	if n.cfg.ACL.Enabled && n.creds.peers != nil {
		cfg.Nodes = n.store.TakePeer
	}
	n.console = ui.New(svc)
	n.console.Links = n.cfg.HTTP.Links()
	return api.New(cfg, svc,
		native.Surface(svc, native.Config{
			Datacenter: n.cfg.Datacenter, DNS: dns.NewResolver(n.dnsConfig(metrics), svc.Registry.Discovery()), Registerer: metrics, Gatherer: metrics,
		}),
		n.console.Surface(),
		consul.Surface(svc, consul.Config{
			Datacenter: n.cfg.Datacenter, MinSessionTTL: n.cfg.SessionTTLMin, Version: programVersion(),
			Revision: revision(), DNSDomain: n.cfg.DNS.Domain, Gatherer: metrics,
		}))
}

func (n *node) serviceConfig() service.Config {
	var options strings.Builder
	_ = n.cfg.Print(&options) // a Builder does not fail
	about := admin.Config{
		Version: programVersion(), Options: options.String(), MetricsPublic: n.cfg.Metrics.Public,
		HealthTimeout: n.store.MinTimeout(), Warnings: n.warnings, Trouble: n.trouble,
		BackupDir: n.cfg.Persistence.BackupDir,
	}
	dir := n.cfg.Persistence.DataDir
	if n.cfg.InMemory() {
		about.PersistenceType = config.TypeMemory
		about.MoveTo = dir
	} else {
		about.PersistenceType = config.TypeBadger
		about.RaftDir = datadir.LogDir(dir)
		about.SnapshotDir = datadir.SnapshotDir(dir)
	}
	return service.Config{
		ACL: n.cfg.ACL.Enabled, Audit: n.audit, Logger: n.log,
		RegistrationWait: 10 * time.Second, Admin: about, Backups: n.dataConfig(),
	}
}

// wrap prefixes err with the failed step. It returns nil if err is nil.
func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
