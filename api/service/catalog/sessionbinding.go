package catalog

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// SessionBinding names the node and the checks that a session depends on. The session ends when the
// node or a check is removed, or when a check becomes critical.
type SessionBinding struct {
	// Node is a name or a UUID; "" = the caller's host or agent.
	Node string
	// NodeChecks and ServiceChecks have node-local ids. Checks may have both kinds.
	NodeChecks, ServiceChecks, Checks []string
}

// FailingCheckError means that a check of a SessionBinding is critical, missing or hidden.
type FailingCheckError struct{ Check string }

func (e *FailingCheckError) Error() string {
	return fmt.Sprintf("check %q is critical, or does not exist on the session's node", e.Check)
}

// bind adds a binding to a command. The node must exist. The caller must be able to read each
// check, and none may be critical.
func (s *Sessions) bind(ctx context.Context, c *request.Caller, b *SessionBinding, create *command.SessionCreate) error {
	state, err := s.registry.linearizable(ctx, c)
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
	create.NodeChecks, create.ServiceChecks = b.split(c, state, create.Node)
	if create.Node == record.SharedNode && endless(create) {
		create.Node = s.registry.backend.NodeID()
	}
	holds := func(one *record.Session) bool {
		one.Node = create.Node
		_, failed := state.FailedCheck(one, math.MaxUint64, s.registry.backend.NodeID())
		return !failed
	}
	// The error names the first check that fails, whatever the reason is.
	for _, id := range create.NodeChecks {
		visible := record.BuiltInCheck(id) || seesNode(c, state.Node(create.Node))
		if !visible || !holds(&record.Session{NodeChecks: []string{id}}) {
			return &FailingCheckError{id}
		}
	}
	for _, id := range create.ServiceChecks {
		visible := sees(c, state.InstanceWithCheck(create.Node, id).Service)
		if !visible || !holds(&record.Session{ServiceChecks: []string{id}}) {
			return &FailingCheckError{id}
		}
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
func (b *SessionBinding) split(c *request.Caller, state *registry.State, node string) (ofNode, ofServices []string) {
	ofNode, ofServices = b.NodeChecks, b.ServiceChecks
	for _, id := range b.Checks {
		if ref, _ := findLocalCheck(c, state, node, id); ref.Service != "" {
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
