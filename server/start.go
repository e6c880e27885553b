package server

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/service/registry/checks"
	"github.com/neogan74/konsul/service/registry/reconcile"
)

// start starts the parts, each after the parts that it uses. After an error the caller must call
// stop.
func (s *Server) start(clientToken string, fatal func(error)) error {
	cfg := s.cfg
	log := s.log
	metrics := s.metrics
	s.logConfigWarnings()

	// 1. Make the data directory private before anything is written to it.
	if err := prepareDataDir(cfg, log); err != nil {
		return err
	}
	awaitPredecessor(cfg, log)

	// 2. Listen on the API's port, so that a port in use is found before a large log is replayed,
	// and because the node has to announce its address. Clients that connect before step 7 wait in
	// the listener's queue.
	var err error
	s.listener, err = listenAPI(cfg.HTTP)
	if err != nil {
		return err
	}
	s.local = newLocalListener()
	s.client, err = s.newClient(clientToken)
	if err != nil {
		return err
	}

	// 3. Open the audit log, and register the metrics about security.
	if err := registerOpen(cfg, metrics); err != nil {
		return fmt.Errorf("registering metrics: %w: give each running node its own Config.Metrics", err)
	}
	if cfg.Audit.File != "" {
		s.audit = audit.Open(audit.Config{
			Path:       cfg.Audit.File,
			Required:   cfg.Audit.Required,
			Logger:     log,
			Registerer: metrics,
		})
	}

	// 4. Read the master keys, if data is encrypted at rest.
	keys, err := s.masterKeys()
	if err != nil {
		return err
	}
	if err := s.openBackups(keys); err != nil {
		return err
	}
	// Remove incomplete backups before the engine checks the free space: they may be what fills the
	// disk. Files that another process is writing stay, because nodes may share the directory.
	s.backups.Sweep(s.log)

	// 5. Start engine, log and Raft: this locks the data directory and replays the log. Membership
	// needs its state.
	s.store, err = raftstore.Open(s.storeConfig(keys, metrics, fatal))
	if err != nil {
		return explainOpen(cfg, err)
	}
	if err := s.keepTokens(); err != nil {
		return err
	}
	s.expiry = s.monitorCertificates()
	metrics.MustRegister(s.expiry)
	s.logIdentity()
	s.sweepSpool()
	s.prepareSchedule(metrics)

	// 6. Register the methods of the membership. Its background work starts in step 8.
	s.cluster = cluster.New(s.clusterConfig(), s.store)
	metrics.MustRegister(s.cluster)
	s.service = service.New(s.serviceConfig(), service.NodeOf(s.store), s.cluster)
	if err := s.startDNS(s.service, metrics); err != nil {
		return err
	}

	// 7. Serve the API before forming or joining a cluster, because nodes find each other through
	// it.
	s.api = s.newAPI(s.service, metrics)
	s.console.Start(s.api.Traffic(), s.store.AppendTimes())
	s.serveAPI()

	// 8. Form a cluster, join one, or continue in the existing one.
	ctx, cancel := context.WithCancel(context.Background())
	s.background = ctx
	s.stopBackground = cancel
	s.clusterDone = make(chan struct{})
	go func() {
		defer close(s.clusterDone)
		if err := s.cluster.Run(ctx); err != nil {
			s.fail(fmt.Errorf("cluster membership: %w", err))
		}
	}()
	if s.creds.api != nil {
		go s.creds.api.Watch(ctx)
	}
	go s.logTokenWarnings(ctx)
	go s.expiry.Log(ctx, log)

	// 9. Start the schedule of backups, which waits until the node is in a cluster.
	s.scheduleDone = make(chan struct{})
	go func() {
		defer close(s.scheduleDone)
		s.schedule.Run(ctx)
	}()

	// 10. Start this node's share of the checks. They wait until the node is ready, because an old
	// state may have services that have since been removed.
	s.checks = checks.Start(s.store, log, fair.MaxConnections()/16, metrics)

	// 11. Register this node for programs written for Consul, and start reconciling the catalog
	// with the health of nodes.
	s.reconcilers = reconcile.Start(s.store, reconcile.Config{Name: s.name(), Meta: cfg.Node.MetaPairs()}, log)
	log.Info("serving", "api", s.scheme()+s.Addr(), "console", s.consoleURL())
	s.writeAddressFile()
	return nil
}
