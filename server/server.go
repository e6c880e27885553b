// Package server runs a Konsul node in the calling process. The konsul command uses it, and so can
// any Go program on Linux or macOS.
//
// [Start] starts a node, package client connects to it at [Server.Addr], and [Server.Close] stops
// it. The package installs no signal handler, sets no memory limit, registers no global metric and
// never exits. Several nodes can run in one process if they have separate ports and directories.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/audit"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/catalog"
	"github.com/neogan74/konsul/cluster/checks"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/server/config"
)

// Config has the options of a node, and the things that its process provides. Only Options is
// required.
type Config struct {
	// Options is the result of [config.New] or [config.Load]. The caller must not modify it.
	Options *config.Result
	// Logger receives the node's log; nil discards it. The options log.level and log.format do not
	// affect it.
	Logger hclog.Logger
	// Metrics receives the node's metrics, and GET /metrics serves all its contents. Each call of
	// Start needs its own registry; nil creates one.
	Metrics *prometheus.Registry
	// Fatal is called when the replica cannot continue, for example because it cannot apply a log
	// entry. It must not return, and the process must end without calling Close. If Fatal is nil,
	// the node panics.
	Fatal func(error)
	// Version is the version that the node reports to clients and members. The default is "dev".
	Version string
	// Revision is the commit that Consul's API reports. It may be empty.
	Revision string
}

// Server is a running node. Its methods are safe for concurrent use.
type Server struct {
	cfg      *config.Result
	creds    credentials
	log      hclog.Logger
	version  string
	revision string

	// The parts, in the order of their start. A part is nil until it has started.
	listener net.Listener
	audit    *audit.Log   // nil without audit.file
	backups  *backup.Dir  // for backups that clients request
	backupTo backup.Store // for scheduled backups
	store    *raftstore.Store
	schedule *backup.Schedule
	cluster  *cluster.Manager
	service  *service.Service
	dns      *dns.Server // nil without DNS
	console  *ui.Console
	api      *api.Server
	http     *http.Server
	checks   *checks.Runner
	catalog  *catalog.Catalog

	stopBackground context.CancelFunc // ends cluster.Run, schedule.Run and the watchers
	clusterDone    chan struct{}      // closed when cluster.Run has returned
	scheduleDone   chan struct{}      // closed when schedule.Run has returned

	// A part that fails calls fail. The first error becomes the cause of failure.
	failure context.Context
	fail    context.CancelCauseFunc

	closeOnce sync.Once
	closeErr  error
}

// Start opens the data directory and starts a node. It returns when the API accepts requests. The
// node forms or joins its cluster in the background, so it may not have a leader yet.
//
// If Start fails, it releases the ports and the data directory. The error wraps [config.ErrInvalid]
// if an option must be changed.
func Start(cfg Config) (*Server, error) {
	if cfg.Options == nil {
		return nil, fmt.Errorf("%w: Config.Options is nil: get it from config.New or config.Load", config.ErrInvalid)
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Metrics == nil {
		cfg.Metrics = prometheus.NewRegistry()
	}
	creds, err := openCredentials(cfg.Options, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg:      cfg.Options,
		creds:    creds,
		log:      cfg.Logger,
		version:  cmp.Or(cfg.Version, "dev"),
		revision: cfg.Revision,
	}
	s.failure, s.fail = context.WithCancelCause(context.Background())
	if err := s.start(cfg.Metrics, cfg.Fatal); err != nil {
		s.fail(err)
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// Addr returns the host:port on which the API listens. If http.port is 0, it has the port that the
// system has chosen.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Failed returns a channel that is closed when the API's listener or the cluster membership fails
// permanently. The caller should then call Close, which returns the error.
func (s *Server) Failed() <-chan struct{} { return s.failure.Done() }

// ReloadCredentials reads the TLS certificates, their keys and the cluster's secret again. If a
// file is invalid, the node logs the error and keeps the previous credentials.
func (s *Server) ReloadCredentials() { s.creds.reload(s.log) }

// Close stops the node and releases its ports and its data directory. The node first serves for
// drain_delay. Then it takes up to 15 seconds to finish open requests and to transfer leadership,
// or to leave the cluster if leave_on_terminate is set and the node has not failed. Closing the
// files has no timeout.
//
// Acknowledged writes do not depend on Close. Further calls wait for the first one and return its
// result.
func (s *Server) Close() error {
	s.closeOnce.Do(func() {
		failure := s.drain()
		s.closeErr = errors.Join(failure, s.stop())
	})
	return s.closeErr
}
