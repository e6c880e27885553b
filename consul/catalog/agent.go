package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// Store is where an Agent reads and writes its records. Its states are unfiltered.
type Store interface {
	// NodeID returns the id of the node that serves the requests.
	NodeID() string
	// AgentOf returns the id of the node that the caller's node-local ids refer to.
	AgentOf(c *request.Caller) string
	// Newest returns the newest state that needs no request to another machine.
	Newest(ctx context.Context) (*registrystate.State, error)
	// Linearizable returns the state after all acknowledged writes, and sets the caller's position.
	Linearizable(ctx context.Context, c *request.Caller) (*registrystate.State, error)
	// Edit runs fn on the current state, authorizes its changes, and writes all or none of them.
	// They are durable on return.
	Edit(ctx context.Context, c *request.Caller, fn EditFunc) error
	// Report stores the result of a check that the caller may write, and renews its TTL.
	Report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error
}

// Agent has the operations of /v1/agent. They work on the instances and checks of AgentOf, by their
// node-local ids. They need write access to each service that they change, and checks: write for a
// check of the node and for a check that cannot be confined.
type Agent struct {
	// Probe lets a registration find out whether the instance that it would replace still runs.
	// Without it, no check runs. Set it before the first operation.
	Probe Probe
	store Store
	log   hclog.Logger
}

// NewAgent returns the operations on a store.
func NewAgent(store Store, log hclog.Logger) *Agent { return &Agent{store: store, log: log} }

// AgentOf is Store.AgentOf.
func (a *Agent) AgentOf(c *request.Caller) string { return a.store.AgentOf(c) }

// RequireAgent returns an error unless the caller has an access level on this server or host agent.
// Rules refer to it by the name of its node.
func (a *Agent) RequireAgent(ctx context.Context, c *request.Caller, level acl.Level) error {
	// A server without the cluster's state has no name, and must still show its metrics.
	if c.Allows(permission.OnAll(acl.Agents, level)) {
		return nil
	}
	state, err := a.store.Newest(ctx)
	if err != nil {
		return err
	}
	return request.Require(c, permission.OnAgent(state.Node(a.store.NodeID()).Name, level))
}

// RegisterLocal registers an instance on the agent, or replaces the one with its id. An empty
// address means the caller's host. Checks that are registered again keep their state. The other
// checks of the old instance remain, and so does its maintenance, unless replaceChecks is set. On
// the shared node it refuses to replace an instance that provably runs on another host.
func (a *Agent) RegisterLocal(
	ctx context.Context, c *request.Caller, instance *record.Service, replaceChecks bool,
) error {
	if err := request.Require(c, permission.OnService(instance.Name, acl.Write)); err != nil {
		return err
	}
	keep := func(*record.Check) bool { return !replaceChecks }
	var old, registered *record.Service
	err := a.store.Edit(ctx, c, func(e *edit.Edit) (err error) {
		state := e.Before()
		node := state.Node(a.AgentOf(c))
		old = state.LocalInstance(node.Id, instance.Id).Service
		registered, err = locateInstance(c, a.store.NodeID(), state, node, instance)
		if err != nil {
			return err
		}
		evidence := checksOfOtherHost(c, a.store.NodeID(), old, registered)
		if err := e.Register(registered, keep); err != nil {
			return err
		}
		return a.refuseIfRunning(ctx, old, evidence) // only now is the caller known to have access to old
	})
	if err == nil {
		a.logMove(old, registered)
	}
	return err
}

// DeregisterLocal removes an instance. Error: registrystate.ErrServiceNotFound.
func (a *Agent) DeregisterLocal(ctx context.Context, c *request.Caller, id string) error {
	return a.store.Edit(ctx, c, func(e *edit.Edit) error {
		if _, err := e.WritableInstance(a.AgentOf(c), id); err != nil {
			return err
		}
		e.RemoveInstance(a.AgentOf(c), id)
		return nil
	})
}

// RegisterLocalCheck adds a check to an instance, or to the node if instance is empty. A check that
// is registered again keeps its state. Error: registrystate.ErrServiceNotFound.
func (a *Agent) RegisterLocalCheck(
	ctx context.Context, c *request.Caller, instance string, definition *record.Check,
) error {
	return a.store.Edit(ctx, c, func(e *edit.Edit) error {
		check := proto.CloneOf(definition)
		if err := registry.LocateChecks(c, a.store.NodeID(), a.AgentOf(c), check); err != nil {
			return err
		}
		return e.RegisterCheck(a.AgentOf(c), instance, check)
	})
}

// DeregisterLocalCheck removes a check of the node or of an instance. Error: ErrCheckNotFound.
func (a *Agent) DeregisterLocalCheck(ctx context.Context, c *request.Caller, id string) error {
	return a.store.Edit(ctx, c, func(e *edit.Edit) error {
		check, _ := e.Check(a.AgentOf(c), id)
		if check == nil {
			return apierror.ErrCheckNotFound
		}
		e.RemoveCheck(a.AgentOf(c), id)
		return nil
	})
}

// ErrNoTTL means that a client reports the result of a check of another kind.
var ErrNoTTL = errors.New("the check has no TTL")

// UpdateLocalCheck stores the result of a check with a TTL, and renews the TTL. Errors:
// ErrCheckNotFound, ErrNoTTL.
func (a *Agent) UpdateLocalCheck(ctx context.Context, c *request.Caller, id string, result registry.CheckResult) error {
	if err := MayEdit(c); err != nil {
		return err
	}
	// Clients send results all the time, so this node's own state is tried first.
	state, err := a.store.Newest(ctx)
	if err != nil {
		return err
	}
	ref, check := findLocalCheck(c, state, a.AgentOf(c), id)
	if check == nil {
		state, err = a.store.Linearizable(ctx, c)
		if err != nil {
			return err
		}
		ref, check = findLocalCheck(c, state, a.AgentOf(c), id)
	}
	switch {
	case check == nil:
		return apierror.ErrCheckNotFound
	case check.Kind != record.Check_TTL:
		return fmt.Errorf("updating check %q: %w", id, ErrNoTTL)
	}
	if err := request.Require(c, permission.OnChecksOf(ref.Service, acl.Write)); err != nil {
		return err
	}
	return a.store.Report(ctx, c, ref.Update(result))
}

// findLocalCheck is edit.Edit.Check for a state. It copies no record.
func findLocalCheck(c *request.Caller, state *registrystate.State, node, id string) (registry.CheckRef, *record.Check) {
	if check := state.NodeCheck(node, id); check != nil && seesNode(c, state.Node(node)) {
		return registry.CheckRef{Node: node, ID: id}, check
	}
	if s := state.InstanceWithCheck(node, id).Service; sees(c, s) {
		check := registrystate.LocalCheck(s, id)
		return registry.CheckRef{Service: s.Name, Instance: s.Id, ID: check.Id}, check
	}
	return registry.CheckRef{}, nil
}

// MaintainLocal is Maintain for an instance of the caller's agent, by its node-local id.
func (a *Agent) MaintainLocal(ctx context.Context, c *request.Caller, id string, m registrystate.Maintenance) error {
	return a.store.Edit(ctx, c, func(e *edit.Edit) error {
		s, err := e.WritableInstance(a.AgentOf(c), id)
		if err != nil {
			return err
		}
		return e.Maintain(s.Name, s.Id, m)
	})
}

// MaintainNode begins or ends the maintenance of the caller's agent. It needs checks: write. A
// remote caller can only end one, with cluster: write: it means its own host, but its agent is the
// shared node, which has the instances of all remote callers.
func (a *Agent) MaintainNode(ctx context.Context, c *request.Caller, m registrystate.Maintenance) error {
	if m.Enable && a.AgentOf(c) == record.SharedNode {
		return apierror.BadRequest("a remote caller has no node of its own, so this maintenance would stop the " +
			"traffic to the instances of all remote callers: use /v1/agent/service/maintenance/ID, or run a host agent")
	}
	return a.store.Edit(ctx, c, func(e *edit.Edit) error {
		return e.MaintainNode(a.AgentOf(c), m)
	})
}
