// Package server runs a Konsul node in the calling process. The konsul command uses it, and so can
// any Go program on Linux or macOS.
//
// [Start] starts a node, alone or as a member of a cluster, and [Server.Close] stops it. The
// program uses it through [Server.Client] or [Server.Engine]. Tests use package servertest instead.
//
// The package installs no signal handler, sets no memory limit, registers no global metric and
// never exits. Several nodes can run in one process if they have separate ports and directories.
// docs/embedding.md is the introduction.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/expiry"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engineapi"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/persistence"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/service/registry/checks"
	"github.com/neogan74/konsul/service/registry/reconcile"
)

// Options is a [config.Config] that the program has built from [config.Default], or the result of
// [config.Load].
type Options interface {
	Check() (*config.Result, error)
}

// Config has the options of a node, and the things that its process provides. The zero value starts
// a single node on 127.0.0.1:8500 that stores its data in ./data.
type Config struct {
	// Options has the node's addresses, directories and other options; nil means [config.Default].
	Options Options
	// ClientToken is the secret of the token that [Server.Client] sends. Without it, the client of
	// a node with acl.enabled has the permissions of the policy anonymous.
	ClientToken string
	// Logger receives the node's log; nil discards it. The options log.level and log.format do not
	// affect it. Its output must not block, because Raft logs during elections.
	Logger hclog.Logger
	// Metrics receives the node's metrics, and GET /metrics serves all its contents. Close removes
	// them again. Two running nodes cannot share a registry; nil creates one.
	Metrics *prometheus.Registry
	// AllowDebug lets clients take profiles and change the level of Logger. Both affect the whole
	// program, so the node refuses them by default.
	AllowDebug bool
	// Fatal is called when the replica cannot continue, for example because it cannot apply a log
	// entry. It must not return, and the process must end without calling Close. If Fatal is nil,
	// the node panics in one of its own goroutines, which ends the process.
	Fatal func(error)
	// Version is the version that the node reports to clients and members. The default is "dev".
	Version string
	// Revision is the commit that Consul's API reports. It may be empty.
	Revision string
}

// Server is a running node. Its methods are safe for concurrent use.
type Server struct {
	cfg        *config.Result
	creds      credentials
	expiry     expiry.Monitor
	log        hclog.Logger
	version    string
	revision   string
	metrics    *nodeMetrics
	allowDebug bool

	startWarnings []string

	// The parts, in the order of their start. A part is nil until it has started.
	listener    net.Listener
	local       *localListener // for client
	client      *client.Client
	audit       *audit.Log   // nil without audit.file
	backups     *backup.Dir  // for backups that clients request
	backupTo    backup.Store // for scheduled backups
	store       *raftstore.Store
	schedule    *backup.Schedule
	cluster     *cluster.Manager
	service     *service.Service
	dns         *dns.Server // nil without DNS
	console     *ui.Console
	api         *api.Server
	http        *http.Server
	checks      *checks.Runner
	reconcilers *reconcile.Runner

	background     context.Context // of cluster.Run, schedule.Run, the watchers and each Engine
	stopBackground context.CancelFunc
	clusterDone    chan struct{} // closed when cluster.Run has returned
	scheduleDone   chan struct{} // closed when schedule.Run has returned

	// A part that fails calls fail. The first error becomes the cause of failure.
	failure context.Context
	fail    context.CancelCauseFunc

	closeOnce sync.Once
	closeErr  error
}

// Start opens the data directory and starts a node. It returns when the API accepts requests. The
// node forms or joins its cluster in the background, so it may not have a leader yet; see
// [Server.WaitReady].
//
// If Start fails, it releases the ports and the data directory. The error wraps [config.ErrInvalid]
// if an option must be changed.
func Start(cfg Config) (*Server, error) {
	s, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	s.failure, s.fail = context.WithCancelCause(context.Background())
	if err := s.start(cfg.ClientToken, cfg.Fatal); err != nil {
		s.fail(err)
		return nil, errors.Join(err, s.stop(context.Background()))
	}
	return s, nil
}

// newServer checks the options and reads the credentials. It starts nothing.
func newServer(cfg Config) (*Server, error) {
	if cfg.Options == nil {
		cfg.Options = config.Default()
	}
	options, err := cfg.Options.Check()
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Metrics == nil {
		cfg.Metrics = prometheus.NewRegistry()
	}
	creds, err := openCredentials(options, cfg.Logger)
	if err != nil {
		return nil, err
	}
	return &Server{
		cfg:        options,
		creds:      creds,
		log:        cfg.Logger,
		version:    cmp.Or(cfg.Version, "dev"),
		revision:   cfg.Revision,
		metrics:    &nodeMetrics{Registry: cfg.Metrics},
		allowDebug: cfg.AllowDebug,

		startWarnings: startWarnings(options),
	}, nil
}

// readyInterval is the pause between the checks of WaitReady.
const readyInterval = 10 * time.Millisecond

// WaitReady waits until the node is in a cluster with a leader and has all committed writes, as GET
// /health/ready reports. A new node also copies the history first. It returns an error if the node
// fails or stops. If ctx ends first, the error wraps that of ctx and says why the node is not
// ready.
func (s *Server) WaitReady(ctx context.Context) error {
	for {
		reason := s.service.Admin.Ready(ctx)
		if reason == nil {
			return nil
		}
		select {
		case <-time.After(readyInterval):
		case <-s.Failed():
			return context.Cause(s.failure)
		case <-s.background.Done():
			return errClosed
		case <-ctx.Done():
			return fmt.Errorf("waiting for node %s: %w: %w", s.NodeID(), ctx.Err(), reason)
		}
	}
}

var errClosed = errors.New("the embedded node is closed")

// Client returns the client of this node, which sends [Config.ClientToken]. Its requests stay in
// the process, so it needs no certificate. Permissions, limits and the audit log apply as to a
// client on 127.0.0.1. It does not fail over to other members: after Close its requests fail, and
// its watches retry until their context ends.
func (s *Server) Client() *client.Client { return s.client }

// Engine returns the cluster's keys and services as an Engine. It works on every member: reads are
// linearizable, and a write returns when a majority has it. A read or a write waits up to 5 seconds
// for a leader. After [persistence.ErrOutcomeUnknown] a write may or may not take effect.
//
// An Engine needs no token, and its writes are not in the audit log. Its backups must be in
// persistence.backup_dir, and are encrypted if the node's data is. Restore replaces the data of the
// whole cluster, except for tokens and policies.
//
// Each call returns a new Engine, whose Close is optional and does not stop the node. After the
// node has stopped, the methods return [persistence.ErrClosed].
func (s *Server) Engine() persistence.Engine {
	return engineapi.New(s.store, engineapi.Options{
		Context:   s.background,
		BackupDir: s.cfg.Persistence.BackupDir,
		Keys:      s.backups.Keys(),
		MayWrite:  s.cluster.Fault,
	})
}

// NodeID returns the node's id in the cluster.
func (s *Server) NodeID() string { return s.store.NodeID() }

// IsLeader reports whether the node leads the cluster. That can change at any time, so use a lock
// of the client for work that only one program may do.
func (s *Server) IsLeader() bool { return s.store.IsLeader() }

// Addr returns the host:port on which the API listens. If http.port is 0, it has the port that the
// system has chosen.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// IndexBytes returns the memory of the storage engine's indexes, which grows with the data. It is
// outside of Go's heap, so subtract it from the memory limit that Go gets.
func (s *Server) IndexBytes() int64 { return s.store.DB().Store().IndexBytes() }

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
func (s *Server) Close() error { return s.Shutdown(context.Background()) }

// Shutdown is like Close, but stops waiting for requests and for other members when ctx ends. That
// is not an error: open writes then have an unknown outcome, and the others elect a new leader.
// With backup.increment_interval, the node still takes up to 5 seconds to save a last backup.
func (s *Server) Shutdown(ctx context.Context) error {
	s.closeOnce.Do(func() {
		failure := s.drain(ctx)
		s.closeErr = errors.Join(failure, s.stop(ctx))
	})
	return s.closeErr
}
