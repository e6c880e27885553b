package registry

import (
	"iter"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Scope is the part of the registry that a response depends on. The first field that is set
// applies. The zero value is the whole registry.
type Scope struct {
	// Service selects the instances of a service, their nodes, and the checks of both.
	Service string
	// Node is a name or a UUID, and NodeID an id. Both select a node, its instances and all their
	// checks.
	Node, NodeID string
	// Names selects the names of all services and the tags of each.
	Names bool
	// Nodes selects the records of all nodes.
	Nodes bool
}

// Version identifies the contents of a scope. If two versions are equal, the contents differ only
// in the deadlines of instances.
type Version struct {
	// Index is that of the last change. It may be too high, because a node does not know the
	// changes before its start. A heartbeat is no change, and neither is a new output of a TTL
	// check.
	Index uint64
	// Changed is closed when readers can see the next change. A restore does not close it; see
	// State.Replaced.
	Changed chan struct{}

	// written is the index of the last change or new output.
	written uint64
}

// versions has the versions of the scopes that belong to no single service or node.
type versions struct {
	// index is that of the last entry that this state includes and its predecessor does not.
	index uint64

	all, names, nodeRecords Version
	// nodeChecksIndex is the index of the last change of a check of a node.
	nodeChecksIndex uint64
	// removals has the services that lost their last instance most recently, the oldest first.
	// All earlier removals were at or before forgotten.
	removals  []removal
	forgotten uint64

	replaced chan struct{}
}

type removal struct {
	name  string
	index uint64
}

// maxRemovals bounds versions.removals. A blocking read from before the oldest one returns at once.
const maxRemovals = 256

func newVersions(index uint64) versions {
	first := func() Version { return Version{Index: index, Changed: make(chan struct{}), written: index} }
	return versions{
		index: index, all: first(), names: first(), nodeRecords: first(),
		nodeChecksIndex: index, forgotten: index, replaced: make(chan struct{}),
	}
}

// Replaced returns a channel that is closed when a snapshot or a backup has replaced the state.
func (s *State) Replaced() <-chan struct{} { return s.replaced }

// Version returns the version of a scope.
func (s *State) Version(of Scope) Version {
	switch {
	case keys.SameName(of.Service, MemberService):
		return s.all // its instances are derived from nodes
	case of.Service != "":
		return s.serviceVersion(keys.Fold(of.Service))
	case of.Node != "":
		if n := s.NodeNamed(of.Node); n != nil {
			return s.Version(Scope{NodeID: n.Id})
		}
		return s.nodeRecords
	case of.NodeID != "":
		if n, ok := s.nodes.Get(keys.Fold(of.NodeID)); ok {
			return n.version
		}
	case of.Names:
		return s.names
	case of.Nodes:
		return s.nodeRecords
	}
	return s.all
}

func (s *State) serviceVersion(name string) Version {
	if service, ok := s.services.Get(name); ok {
		return service.version
	}
	v := Version{Index: s.forgotten, Changed: s.names.Changed}
	for _, r := range s.removals {
		if r.name == name {
			v.Index = r.index
		}
	}
	return v
}

// LastChange returns the index of the last change of a node or of a service that a reader may see,
// or limit if that is lower. existing has the visible services of this state, and visible decides
// on removed ones.
func (s *State) LastChange(limit uint64, existing iter.Seq[Service], visible func(name string) bool) uint64 {
	index := max(s.forgotten, s.nodeRecords.Index, s.nodeChecksIndex)
	for service := range existing {
		index = max(index, service.version.Index)
		if index >= limit {
			break
		}
	}
	for _, r := range slices.Backward(s.removals) {
		if r.index <= index || visible(r.name) {
			return min(max(index, r.index), limit)
		}
	}
	return min(index, limit)
}

// change advances a version to the entry that w applies. output is set if only the output of a
// check has changed, which wakes no reader.
func (w *writer) change(v *Version, output bool) {
	v.written = w.index
	if output {
		return
	}
	if v.Changed == nil || v.Index <= w.base { // otherwise no reader has the channel yet
		w.end(*v)
		v.Changed = make(chan struct{})
	}
	v.Index = w.index
}

// end makes Follower.Notify close the channel of a version.
func (w *writer) end(v Version) {
	if v.Changed != nil {
		w.ended = append(w.ended, v.Changed)
	}
}

// noteRemoval records that a service has lost its last instance.
func (w *writer) noteRemoval(name string) {
	if len(w.removals) == maxRemovals {
		w.forgotten = w.removals[0].index
		w.removals = w.removals[1:]
	}
	// Earlier states share the array, but none of them has the new element.
	w.removals = append(w.removals, removal{name, w.index})
}
