package catalog

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Registration has a node that need not be a member, an instance on it, and checks.
type Registration struct {
	// Node is found by its name. Its id is ignored. The record of a member does not change.
	Node *record.Node
	// KeepNode leaves an existing node as it is.
	KeepNode bool
	// Instance may be nil. It keeps the checks that it has. An empty address means the node's.
	Instance *record.Service
	Checks   []Check
}

// Check is a check that a client runs. Its status and output replace the stored ones.
type Check struct {
	// Instance is the node-local id of its instance; "" = it belongs to the node.
	Instance string
	*record.Check
}

// RegisterInCatalog writes a registration as one entry. It needs write access to each service that
// it changes, and checks: write to change the node or its checks. Error:
// registry.ErrServiceNotFound for the instance of a check.
func (r *Registry) RegisterInCatalog(ctx context.Context, c *request.Caller, reg Registration) error {
	return r.edit(ctx, c, func(e *edit) error {
		n := e.node(reg.Node.Name).now
		// With another address or id, a host could not renew its lease.
		if n == nil || (!reg.KeepNode && e.state.HostLease(n.Id) == nil) {
			n = e.setNode(reg.Node)
		}
		if reg.Instance != nil {
			if err := e.setCatalogInstance(n, reg.Instance); err != nil {
				return err
			}
		}
		for _, check := range reg.Checks {
			if err := e.setCatalogCheck(n, check); err != nil {
				return err
			}
		}
		return nil
	})
}

// setNode creates or replaces a node. It leaves a member and the shared node unchanged, and a host
// unless the caller is its agent.
func (e *edit) setNode(node *record.Node) *record.Node {
	c := e.node(node.Name)
	if c.now.IsAgent() || (c.now != nil && !e.c.ForHost && e.state.HostLease(c.now.Id) != nil) {
		return c.now
	}
	n := &record.Node{Id: node.Name, Name: node.Name, Address: node.Address, Uuid: node.Uuid, Addresses: node.Addresses, Meta: node.Meta}
	switch {
	case c.now != nil:
		n.Id, n.CreateIndex, n.ModifyIndex = c.now.Id, c.now.CreateIndex, c.now.ModifyIndex
	case c.was != nil: // removed by this edit
		n.Id = c.was.Id
	case e.state.Node(n.Id).Registered(): // a member has this id
		n.Id = "node:" + n.Id
	}
	c.now = n
	return n
}

func (e *edit) setCatalogInstance(n *record.Node, instance *record.Service) error {
	if err := request.Require(e.c, permission.OnService(instance.Name, acl.Write)); err != nil {
		return err
	}
	s, err := e.instanceOn(n, instance)
	if err != nil {
		return err
	}
	old, err := e.replaced(s)
	if err != nil {
		return err
	}
	s.Checks = old.now.GetChecks()
	e.setInstance(old, s)
	return nil
}

func (e *edit) setCatalogCheck(n *record.Node, in Check) error {
	check := proto.CloneOf(in.Check)
	check.Output = command.CutOutput(check.Output)
	if in.Instance == "" {
		old, err := e.writableNodeCheck(n.Id, check.Id)
		if err == nil {
			copyIndexes(check, old.was)
			old.now = check
		}
		return err
	}
	s := e.visibleInstance(n.Id, in.Instance)
	if s.now == nil {
		return &UnknownInstanceError{Instance: in.Instance, Check: check.Id}
	}
	e.freeCheckID(s, check)
	copyIndexes(check, s.was.GetChecks()...)
	setCheck(s.now, check)
	return nil
}

// UnknownInstanceError means that a CatalogCheck names an instance that is not on its node.
type UnknownInstanceError struct{ Instance, Check string }

func (e *UnknownInstanceError) Error() string {
	return fmt.Sprintf("check %q names the unknown instance %q", e.Check, e.Instance)
}

func (e *UnknownInstanceError) Unwrap() error { return registry.ErrServiceNotFound }

// copyIndexes gives a check the indexes of the stored one, so that an equal check is not written
// again. old may have nil.
func copyIndexes(check *record.Check, old ...*record.Check) {
	for _, o := range old {
		if o != nil && o.Id == check.Id {
			check.CreateIndex, check.ModifyIndex = o.CreateIndex, o.ModifyIndex
		}
	}
}

// DeregisterFromCatalog removes an instance from the node with a name, or else a check, by their
// node-local ids. If both ids are empty it removes the node with its instances and checks, which
// may take several entries. It succeeds if there is nothing to remove. It needs the permissions of
// RegisterInCatalog.
func (r *Registry) DeregisterFromCatalog(ctx context.Context, c *request.Caller, node, instance, check string) error {
	for more := true; more; {
		err := r.edit(ctx, c, func(e *edit) (err error) {
			more, err = e.deregister(e.node(node), instance, check)
			return err
		})
		if err != nil {
			return err
		}
		c.IdempotencyKey = "" // further entries would get the result of the first one
	}
	return nil
}

func (e *edit) deregister(n *change[record.Node], instance, check string) (more bool, err error) {
	switch {
	case n.now == nil:
		return false, nil
	case instance != "":
		e.visibleInstance(n.now.Id, instance).now = nil
		return false, nil
	case check != "":
		e.removeCheck(n.now.Id, check)
		return false, nil
	}
	return e.removeNode(n)
}

// removeNode removes a node with its checks and instances. If they are too many for one entry, it
// removes some of them, keeps the node and sets more.
func (e *edit) removeNode(n *change[record.Node]) (more bool, err error) {
	node, left := n.now.Id, command.MaxParts-1
	if n.now.Member {
		return false, apierror.BadRequest("node %q is a member of the cluster: remove it with konsul cluster leave", n.now.Name)
	}
	if node == record.SharedNode {
		return false, apierror.BadRequest("node %q is shared by all remote callers and cannot be deregistered: name a service or a check", node)
	}
	if err := request.Check(e.c, permission.On(acl.Checks, acl.Write)); err != nil {
		e.c.AddSubject([]byte(n.now.Name))
		return false, err
	}
	removeOn(e.checkChanges, node)
	removeOn(e.instanceChanges, node)
	for _, check := range e.state.NodeChecks(node) {
		if findChange(e.checkChanges, node, check.Id) != nil {
			continue
		}
		left--
		if left < 0 {
			return true, nil
		}
		e.nodeCheck(node, check.Id).now = nil
	}
	for in := range e.state.InstancesOn(node) {
		tracked := func(c *change[record.Service]) bool { return c.was != nil && keyOf(c.was) == keyOf(in.Service) }
		if slices.ContainsFunc(e.instanceChanges, tracked) {
			continue
		}
		left--
		if left < 0 {
			return true, nil
		}
		e.track(node, registry.ServiceID(in.Service), in.Service).now = nil
	}
	n.now = nil
	return false, nil
}

// removeOn removes the tracked records of a node.
func removeOn[T any](all []*change[T], node string) {
	for _, c := range all {
		if c.node == node {
			c.now = nil
		}
	}
}
