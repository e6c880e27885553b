package registry

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Changes has the records that one request changes. A store writes all of them or none.
type Changes struct {
	Nodes      []*Change[*record.Node]
	Instances  []*Change[*record.Service]
	NodeChecks []*Change[*record.Check]
	// UseReserve lets the changes exceed the quota of the registry a little, so that an operator
	// can begin maintenance while the registry is full.
	UseReserve bool
}

// Empty reports whether there is nothing to write.
func (c Changes) Empty() bool { return len(c.Nodes)+len(c.Instances)+len(c.NodeChecks) == 0 }

// Change is one record before and after an edit.
type Change[R proto.Message] struct {
	// Node is the id of the node of an instance or a check, and ID is its node-local id. For a
	// node, ID is the name or the UUID by which the edit found it.
	Node, ID string
	// Old is nil if the record is new. It belongs to the state and must not be modified.
	Old R
	// New is nil if the record is removed. It has the final statuses and outputs of its checks. The
	// store sets its indexes.
	New R
	// Registered marks the instance of a registration. Changes has it even if it is Unchanged,
	// because a host agent saves the token of the latest registration.
	Registered bool
	// Failed marks an instance that is removed because it was critical for too long.
	Failed bool
}

// Unchanged reports whether the record is the same as before, or is still missing.
func (c *Change[R]) Unchanged() bool { return proto.Equal(c.Old, c.New) }

// SameInstance reports whether two records have the same service and the same stored id, so that
// writing one replaces the other. It is false if either is nil.
func SameInstance(a, b *record.Service) bool {
	return a != nil && b != nil && a.Id == b.Id && keys.SameName(a.Name, b.Name)
}
