package service

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Registry has the operations on services, checks, nodes and user events. A change is committed
// when its operation returns without an error.
//
// The state names an instance by its service and an id, and a check by its instance or node and an
// id. The operations with Local or Catalog in their names use node-local ids instead, which
// Consul's clients use; see registry.ServiceID.
type Registry struct {
	s      *Service
	shared sharedResponses

	started time.Time
	// settled is set when this node has a record, or when Config.RegistrationWait has passed.
	settled atomic.Bool
}

func newRegistry(s *Service) *Registry {
	r := &Registry{s: s, started: time.Now()}
	r.shared.init()
	return r
}

// MaxRegistrationBody bounds a registration in JSON, in bytes. JSON can be six times as large as
// its contents.
const MaxRegistrationBody = 6*command.MaxServiceBytes + 4096

// ListLimit returns how many elements the field of a registration with a name may have; 0 if the
// field has no limit of its own.
func ListLimit(field string) int {
	return map[string]int{"tags": command.MaxTags, "meta": command.MaxMeta, "addresses": command.MaxMeta, "checks": command.MaxChecks}[field]
}

// Errors of the registry and of sessions, in addition to those of package registry.
var (
	ErrNodeNotFound = errors.New("node not found")
	ErrNoTTL        = errors.New("the check has no TTL")
	// ErrContended means that other writes changed the data during each attempt.
	ErrContended = errors.New("conflict: the data changed during all attempts; nothing was written: send the request again")
)

// onService is the permission for one service.
func onService(name string, l acl.Level) Permission {
	return OnNamed(acl.Services, l).For([]byte(name))
}

// onChecksOf is the permission for the checks of a service, or for those of nodes if name is empty.
func onChecksOf(name string, l acl.Level) Permission {
	if name == "" {
		return On(acl.Checks, l)
	}
	return onService(name, l)
}

// sees reports whether an instance exists and the caller may read it. Operations treat a hidden
// instance like a missing one.
func (c *Caller) sees(s *record.Service) bool {
	return s != nil && c.Allows(onService(s.Name, acl.Read))
}

// seesNodeChecks is sees for the stored checks of nodes.
func (c *Caller) seesNodeChecks() bool { return c.Allows(On(acl.Checks, acl.Read)) }

// linearizable returns the state after all acknowledged writes. It also has the data which the
// caller may not read, so it must not leave this package.
func (r *Registry) linearizable(ctx context.Context, c *Caller) (*registry.State, error) {
	v, _, err := r.s.read(ctx, c, ReadOptions{}, nil)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(ctx, "")
}

// newest returns this node's newest state, unfiltered and without a request to the leader.
func (r *Registry) newest(ctx context.Context) (*registry.State, error) {
	v, err := r.s.node.Newest()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(ctx, "")
}
