package registry

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/request"
)

// SessionBinding names the node and the checks that a session depends on. The session ends when the
// node or a check is removed, or when a check becomes critical.
type SessionBinding struct {
	// Node is a name or a UUID; "" = the caller's host or agent.
	Node string
	// NodeChecks and ServiceChecks have node-local ids. Checks may have both kinds.
	NodeChecks, ServiceChecks, Checks []string
}

// FailingCheckError means that a check of a SessionBinding is critical or missing.
type FailingCheckError struct{ Check string }

func (e *FailingCheckError) Error() string {
	return fmt.Sprintf("check %q is critical, or does not exist on the session's node", e.Check)
}

// bind adds a binding to a command. The node must exist, and no check may be critical. As in
// Consul, the caller needs the permission for the sessions of the node, and none for the checks.
func (s *Sessions) bind(
	ctx context.Context, c *request.Caller, b *SessionBinding, create *command.SessionCreate,
) error {
	state, err := request.LinearizableRegistry(ctx, s.registry.backend, c)
	if err != nil {
		return err
	}
	if name := cmp.Or(b.Node, c.Host()); name != "" {
		node := state.NodeNamed(name)
		if node == nil {
			return fmt.Errorf("%w: %.200q", ErrNodeNotFound, name)
		}
		create.Node = node.Id
	}
	create.NodeChecks, create.ServiceChecks = b.split(state, create.Node)
	if create.Node == record.SharedNode && endless(create) {
		create.Node = s.registry.backend.NodeID()
	}
	// The permission comes first, because the next error reveals the status of a check.
	if err := s.authorize(ctx, c, nodeWithID(create.Node)); err != nil {
		return err
	}
	session := &record.Session{Node: create.Node, NodeChecks: create.NodeChecks, ServiceChecks: create.ServiceChecks}
	id, failed := state.FailedCheck(session, math.MaxUint64, s.registry.backend.NodeID())
	if failed {
		return &FailingCheckError{id}
	}
	return nil
}

// endless reports whether nothing but the loss of its node ends a session. The shared node is never
// lost, so such a session belongs to the member that creates it.
func endless(create *command.SessionCreate) bool {
	mayFail := func(id string) bool { return !record.BuiltInCheck(id) }
	return create.Ttl == 0 && len(create.ServiceChecks) == 0 && !slices.ContainsFunc(create.NodeChecks, mayFail)
}

// split sorts the checks by their kind. Without a check of the node, the session depends on the
// existence of the node.
func (b *SessionBinding) split(state *registry.State, node string) (ofNode, ofServices []string) {
	ofNode, ofServices = b.NodeChecks, b.ServiceChecks
	for _, id := range b.Checks {
		if state.NodeCheck(node, id) == nil && state.InstanceWithCheck(node, id).Service != nil {
			ofServices = append(ofServices, id)
		} else {
			ofNode = append(ofNode, id)
		}
	}
	if len(ofNode) == 0 {
		ofNode = []string{registry.NodeExists}
	}
	return ofNode, ofServices
}
