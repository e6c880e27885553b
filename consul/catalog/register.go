package catalog

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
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

// maxMoved is how many instances one entry of RegisterInCatalog moves to a new address.
const maxMoved = 32

// RegisterInCatalog writes a registration as one entry. Further entries follow if a node with many
// instances gets a new address. It needs write access to each service that it changes or moves, and
// checks: write to change the node or its checks. Error: registrystate.ErrServiceNotFound for the
// instance of a check.
func (s *Server) RegisterInCatalog(ctx context.Context, c *request.Caller, reg Registration) error {
	var more bool
	err := s.store.Edit(ctx, c, func(e *edit.Edit) (err error) {
		n := e.Node(reg.Node.Name)
		if n == nil || !reg.KeepNode {
			n, more, err = setNode(e, reg.Node, maxMoved)
			if err != nil {
				return err
			}
		}
		if reg.resumesMove(n) {
			more = e.MoveInstances(n, maxMoved)
		}
		return reg.setRecords(c, s.store.NodeID(), e, n)
	})
	if err != nil {
		return err
	}
	for more {
		c.IdempotencyKey = "" // further entries would get the result of the first one
		err = s.store.Edit(ctx, c, func(e *edit.Edit) error {
			more = false
			if n := e.Node(reg.Node.Name); n != nil && n.Address == reg.Node.Address {
				more = e.MoveInstances(n, maxMoved)
			}
			return nil
		})
		if err != nil {
			return raftstore.Unknown(fmt.Errorf("some instances may have the node's old address; "+
				"register the node again without a service or checks: %w", err))
		}
	}
	return nil
}

// resumesMove reports whether the registration also moves the instances that an earlier change of
// the node's address has left behind. Only a registration of the node alone does so, because the
// search visits all its instances.
func (reg Registration) resumesMove(n *record.Node) bool {
	onlyNode := !reg.KeepNode && reg.Instance == nil && len(reg.Checks) == 0
	return onlyNode && n.Address == reg.Node.Address
}

// setNode writes a node, and moves up to limit instances with it. It reports whether more remain.
func setNode(e *edit.Edit, node *record.Node, limit int) (n *record.Node, more bool, err error) {
	before := e.Node(node.Name).GetAddress()
	n, err = e.SetNode(node)
	if err != nil || n.Address == before {
		return n, false, err
	}
	return n, e.MoveInstances(n, limit), nil
}

// setRecords writes the instance and the checks.
func (reg Registration) setRecords(c *request.Caller, self string, e *edit.Edit, n *record.Node) error {
	if reg.Instance != nil {
		if err := setInstance(c, self, e, n, reg.Instance); err != nil {
			return err
		}
	}
	for _, check := range reg.Checks {
		if err := setCheck(e, n, check); err != nil {
			return err
		}
	}
	return nil
}

func setInstance(c *request.Caller, self string, e *edit.Edit, n *record.Node, instance *record.Service) error {
	if err := request.Require(c, permission.OnService(instance.Name, acl.Write)); err != nil {
		return err
	}
	s, err := locateInstance(c, self, e.Before(), n, instance)
	if err != nil {
		return err
	}
	return e.SetInstance(s)
}

func setCheck(e *edit.Edit, n *record.Node, in Check) error {
	check := proto.CloneOf(in.Check)
	check.Output = command.CutOutput(check.Output)
	err := e.SetCheck(n.Id, in.Instance, check)
	if errors.Is(err, registrystate.ErrServiceNotFound) {
		return &UnknownInstanceError{Instance: in.Instance, Check: check.Id}
	}
	return err
}

// UnknownInstanceError means that a Check names an instance that is not on its node.
type UnknownInstanceError struct{ Instance, Check string }

func (e *UnknownInstanceError) Error() string {
	return fmt.Sprintf("check %q names the unknown instance %q", e.Check, e.Instance)
}

func (e *UnknownInstanceError) Unwrap() error { return registrystate.ErrServiceNotFound }

// DeregisterFromCatalog removes an instance from the node with a name, or else a check, by their
// node-local ids. If both ids are empty it removes the node with its instances and checks, which
// may take several entries. It succeeds if there is nothing to remove. It needs the permissions of
// RegisterInCatalog.
func (s *Server) DeregisterFromCatalog(ctx context.Context, c *request.Caller, node, instance, check string) error {
	for more := true; more; {
		err := s.store.Edit(ctx, c, func(e *edit.Edit) (err error) {
			more, err = deregister(e, node, instance, check)
			return err
		})
		if err != nil {
			return err
		}
		c.IdempotencyKey = "" // further entries would get the result of the first one
	}
	return nil
}

// maxRemovedWithNode is how many records fit into one entry beside the removal of their node.
const maxRemovedWithNode = command.MaxParts - 1

func deregister(e *edit.Edit, node, instance, check string) (more bool, err error) {
	switch n := e.Node(node); {
	case n == nil:
	case instance != "":
		return false, removeInstance(e, n, instance)
	case check != "":
		return false, removeCheck(e, n, check)
	default:
		return e.RemoveNode(node, maxRemovedWithNode)
	}
	return false, nil
}

// removeInstance and removeCheck refuse the records that responses derive from a node. These are
// not stored, so their removal would succeed without an effect.
func removeInstance(e *edit.Edit, n *record.Node, id string) error {
	if n.Member && id == registrystate.MemberService && e.Instance(n.Id, id) == nil {
		return apierror.BadRequest("instance %s is the server %q itself: remove it with `konsul cluster leave`",
			id, n.Name)
	}
	e.RemoveInstance(n.Id, id)
	return nil
}

func removeCheck(e *edit.Edit, n *record.Node, id string) error {
	if n.IsAgent() && id == registrystate.SerfHealth && e.Before().NodeCheck(n.Id, id) == nil {
		return apierror.BadRequest("check %s is built into node %q and cannot be deregistered", id, n.Name)
	}
	e.RemoveCheck(n.Id, id)
	return nil
}
