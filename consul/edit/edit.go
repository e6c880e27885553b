// Package edit has Consul's rules for changing the registry by node-local ids. It knows no
// requests and stores nothing. See consul/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package edit

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Edit turns requests into Changes of a State, which it only reads. Its methods are the rules for
// writing by node-local ids, on servers and on host agents. Each method sees the effect of the
// earlier ones.
//
// A parameter named node is the id of a node, and the ids of instances and checks are node-local.
// The methods keep and modify the records that they get. An Edit is not safe for concurrent use.
type Edit struct {
	state  *registry.State
	caller Permissions

	// These are all records that the edit has looked at, including the unchanged ones.
	nodes      []*registry.Change[*record.Node]
	instances  []*registry.Change[*record.Service]
	nodeChecks []*registry.Change[*record.Check]

	useReserve bool
}

// New begins an edit. The state must include the records that are hidden from the caller,
// because they occupy ids, too.
func New(state *registry.State, caller Permissions) *Edit { return &Edit{state: state, caller: caller} }

// Before returns the state on which the edit began.
func (e *Edit) Before() *registry.State { return e.state }

// Changes returns the changes so far. They are not authorized yet: a request can change records
// that it does not name, for example by taking the id of their check.
func (e *Edit) Changes() registry.Changes {
	return registry.Changes{
		Nodes:      toWrite(e.nodes),
		Instances:  toWrite(e.instances),
		NodeChecks: toWrite(e.nodeChecks),
		UseReserve: e.useReserve,
	}
}

func toWrite[R proto.Message](tracked []*registry.Change[R]) (changes []*registry.Change[R]) {
	for _, c := range tracked {
		if c.Registered || !c.Unchanged() {
			changes = append(changes, c)
		}
	}
	return changes
}

// Permissions says what the caller of an edit may do with a service, or with NodesAndTheirChecks.
// A record that the caller cannot read is hidden: a request that names it finds nothing.
//
// Removals are the exception. Removing a missing record succeeds, so the caller would believe that
// a hidden one is gone. The edit therefore removes it, and the authorization of the Changes fails.
type Permissions interface {
	CanRead(service string) bool
	CanWrite(service string) bool
}

// NodesAndTheirChecks takes the place of a service's name for the records of no service.
const NodesAndTheirChecks = ""

// Unrestricted has all Permissions.
type Unrestricted struct{}

// CanRead returns true.
func (Unrestricted) CanRead(string) bool { return true }

// CanWrite returns true.
func (Unrestricted) CanWrite(string) bool { return true }

// DeniedError means that the caller of an edit lacks write access. Its fields may have names that
// are hidden from the caller.
type DeniedError struct {
	// Service is the argument for which Permissions.CanWrite was false.
	Service string
	// Subject names the record for the audit log; "" if the path of the request names it.
	Subject string
}

func (*DeniedError) Error() string { return "write access is needed" }

func (e *Edit) requireWrite(service, subject string) error {
	if !e.caller.CanWrite(service) {
		return &DeniedError{Service: service, Subject: subject}
	}
	return nil
}

// InvalidError means that no caller may make a change. Its text is for the client.
type InvalidError struct{ text string }

func (e *InvalidError) Error() string { return e.text }

func invalid(format string, args ...any) error { return &InvalidError{fmt.Sprintf(format, args...)} }

// The functions below return the Change of a record, even of a hidden or missing one. The rules
// then modify or replace its field New.

func (e *Edit) instance(node, id string) *registry.Change[*record.Service] {
	if c := find(e.instances, node, id); c != nil {
		return c
	}
	return track(&e.instances, node, id, e.state.LocalInstance(node, id).Service)
}

func (e *Edit) nodeCheck(node, id string) *registry.Change[*record.Check] {
	if c := find(e.nodeChecks, node, id); c != nil {
		return c
	}
	return track(&e.nodeChecks, node, id, e.state.NodeCheck(node, id))
}

func (e *Edit) node(nameOrUUID string) *registry.Change[*record.Node] {
	for _, c := range e.nodes {
		hasUUID := c.New != nil && c.New.Uuid == nameOrUUID
		if hasUUID || keys.SameName(c.ID, nameOrUUID) {
			return c
		}
	}
	// A transaction may name one node first by its UUID and then by its name, or the reverse.
	stored := e.state.NodeNamed(nameOrUUID)
	for _, c := range e.nodes {
		if stored != nil && c.Old.GetId() == stored.Id {
			return c
		}
	}
	return track(&e.nodes, "", nameOrUUID, stored)
}

func find[R proto.Message](tracked []*registry.Change[R], node, id string) *registry.Change[R] {
	for _, c := range tracked {
		if c.Node == node && c.ID == id {
			return c
		}
	}
	return nil
}

func track[R proto.Message](tracked *[]*registry.Change[R], node, id string, stored R) *registry.Change[R] {
	c := &registry.Change[R]{Node: node, ID: id, Old: stored, New: proto.CloneOf(stored)}
	*tracked = append(*tracked, c)
	return c
}
