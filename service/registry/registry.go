// Package registry has the operations on instances, checks, nodes, sessions and user events, and
// the queries that find them.
//
// This package is not meant for other modules: its API may change in any release.
package registry

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Registry has the operations on services, checks, nodes and user events. A change is committed
// when its operation returns without an error.
//
// The state names an instance by its service and an id, and a check by its instance or node and an
// id. The operations with Local or Catalog in their names use node-local ids instead, which
// Consul's clients use; see registry.ServiceID.
type Registry struct {
	backend *request.Backend
	store   store
	shared  sharedResponses
	events  registry.EventCache
	// eventFilters has the one turn for recipientsOf; nil on a host agent.
	eventFilters *fair.Pool

	// registeredBy is until when requests wait for the record of this node.
	registeredBy time.Time
	// settled is set when this node has a record, or when registeredBy has passed.
	settled atomic.Bool
}

// NewRegistry returns the operations on the registry of a server. Requests wait for the record of
// this node until registrationWait has passed.
func NewRegistry(b *request.Backend, node Node, registrationWait time.Duration) *Registry {
	r := &Registry{backend: b, registeredBy: time.Now().Add(registrationWait), eventFilters: fair.NewPool(1)}
	r.store = serverStore{r: r, node: node}
	r.shared.init()
	return r
}

// NewAgentRegistry returns the operations on the registry of a host agent. These are Open, Query,
// Await, MaintainNode and those with Local in their names. The others need a server, to which the
// agent forwards their requests.
func NewAgentRegistry(b *request.Backend, agent Agent) *Registry {
	r := &Registry{backend: b, store: agentStore{agent}}
	r.shared.init()
	return r
}

// AgentOf returns the id of the node that the caller's node-local requests refer to. That is this
// member for a caller on its machine. For all others it is record.SharedNode, so that any member
// can serve their next request. On a host agent it is the host.
func (r *Registry) AgentOf(c *request.Caller) string { return r.store.agentOf(c) }

// RequireAgent returns an error unless the caller has a level on this server or host agent, which
// rules know by the name of its node.
func (r *Registry) RequireAgent(ctx context.Context, c *request.Caller, level acl.Level) error {
	// A server without the cluster's state has no name, and must still show its metrics.
	if c.Allows(permission.OnAll(acl.Agents, level)) {
		return nil
	}
	v, err := r.store.openNewest(ctx, c, false)
	if err != nil {
		return err
	}
	defer v.Close()
	return request.Require(c, permission.OnAgent(v.Node(r.backend.NodeID()).Name, level))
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
)

// sees reports whether an instance exists and the caller may read it. Operations treat a hidden
// instance like a missing one.
func sees(c *request.Caller, s *record.Service) bool {
	return s != nil && c.Allows(permission.OnService(s.Name, acl.Read))
}

// seesNode is sees for a node and its stored checks.
func seesNode(c *request.Caller, n *record.Node) bool {
	return n != nil && c.Allows(permission.OnNamed(acl.Nodes, acl.Read).For([]byte(n.Name)))
}
