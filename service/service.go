// Package service assembles the operations that clients can call, with their authorization and
// their audit. Those on keys are in service/kv, and service discovery is in service/registry.
//
// The native API, Consul's API, DNS and the console are frontends: they decode a request, call an
// operation with a [Caller], and encode the result. No frontend decides about permissions or
// health, and no operation knows HTTP. Each subject has a package below this one. See
// service/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package service

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
	"github.com/neogan74/konsul/service/tokens"
	"github.com/neogan74/konsul/service/transfer"
	"github.com/neogan74/konsul/service/watches"
)

// Config configures a Service. Zero values mean the defaults.
type Config struct {
	// ACL makes requests need tokens. Without it every caller may do everything, except to manage
	// tokens.
	ACL bool
	// Audit gets a line for each write and each refusal; nil = none.
	Audit *audit.Log

	// WriteTimeout bounds one write; after it the outcome is unknown. Default 10 s.
	WriteTimeout time.Duration
	// ReadTimeout bounds the wait of a linearizable read for a leader and for this node to catch
	// up. Default 10 s.
	ReadTimeout time.Duration

	// RegistrationWait is how long after the start requests to the registry wait for this node's
	// record. Clients expect a node that responds to be in the registry. 0 = they do not wait.
	RegistrationWait time.Duration
	// ConsulRules translates policies in Consul's language; nil = they are refused.
	ConsulRules tokens.Language

	Admin   admin.Config
	Backups backups.Config

	Logger hclog.Logger
}

// Service has the operations of one node, by subject. It is safe for concurrent use.
type Service struct {
	// Backend has the methods that belong to no subject, such as Read, Leader and Drain.
	*request.Backend

	KV       *kv.KV
	Registry *registry.Registry
	Sessions *registry.Sessions
	Watches  *watches.Watches
	Tokens   *tokens.Tokens
	Transfer *transfer.Transfer
	Backups  *backups.Backups
	Admin    *admin.Admin
}

// New returns the operations of a node. It starts no goroutine.
func New(cfg Config, node Node, cl admin.Cluster) *Service {
	shared := request.Config{
		ACL:          cfg.ACL,
		Audit:        cfg.Audit,
		WriteTimeout: cfg.WriteTimeout,
		ReadTimeout:  cfg.ReadTimeout,
		Logger:       cfg.Logger,
	}
	b := request.NewBackend(shared, node, cl)
	keys := kv.New(b, node)
	reg := registry.NewRegistry(b, node, cfg.RegistrationWait)
	return &Service{
		Backend:  b,
		KV:       keys,
		Registry: reg,
		Sessions: registry.NewSessions(reg),
		Watches:  watches.New(b, node),
		Tokens:   tokens.New(b, node, cfg.ConsulRules),
		Transfer: transfer.New(b, keys, reg),
		Backups:  backups.New(cfg.Backups, b, node, cl),
		Admin:    admin.New(cfg.Admin, b, node, cl),
	}
}
