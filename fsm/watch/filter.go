package watch

import (
	"bytes"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Filter selects the records to watch: one key, every key with a prefix, the instances of one
// service or of all, the checks of one node or of all. The first field that is set
// applies.
type Filter struct {
	// Sessions, Nodes and UserEvents select all records of their kind. They are only for
	// WaitChange.
	Sessions, Nodes, UserEvents bool
	// NodeChecks selects the checks of all nodes. The checks of an instance are part
	// of the instance.
	NodeChecks bool
	// Node, if not empty, is the node whose checks to watch.
	Node string
	// Services selects the instances of all services.
	Services bool
	// Service, if not empty, is the service whose instances to watch.
	Service string
	// Key, if not nil, is the one key to watch, and Prefix is ignored.
	Key []byte
	// Prefix is the start of the keys to watch; empty means every key.
	Prefix []byte

	// WithNodes adds the records and the checks of all nodes to Services or Service.
	WithNodes bool
}

// OfPrefix reports whether the filter selects the keys with Prefix.
func (f Filter) OfPrefix() bool {
	t := f.target()
	return !t.exact && bytes.HasPrefix(t.stored, []byte(keys.KVPrefix))
}

// target is a Filter in terms of stored keys, as changes have them. To watch
// another kind of record, add a case to Filter.target, an entry to watched and
// a field to Event.
type target struct {
	stored []byte
	exact  bool
	// nodes adds the keys for which isOfNode is true.
	nodes bool
}

// isOfNode reports whether a stored key is that of a node or of one of its checks.
func isOfNode(stored []byte) bool {
	return bytes.HasPrefix(stored, []byte(keys.CheckPrefix)) || bytes.HasPrefix(stored, []byte(keys.NodePrefix))
}

// backlog returns a reader of the target's changes in the history.
func (t target) backlog(h *history.History) *history.Backlog {
	if t.nodes {
		return h.BacklogOfAny([]byte(keys.CheckPrefix), []byte(keys.NodePrefix), t.stored)
	}
	return h.Backlog(t.stored, t.exact)
}

func (f Filter) target() target {
	switch {
	case f.Sessions:
		return target{stored: []byte(keys.SessionPrefix)}
	case f.Nodes:
		return target{stored: []byte(keys.NodePrefix)}
	case f.UserEvents:
		return target{stored: []byte(keys.UserEventPrefix)}
	case f.NodeChecks:
		return target{stored: keys.NodeChecks("")}
	case f.Node != "":
		return target{stored: keys.NodeChecks(f.Node)}
	case f.Services:
		return target{stored: []byte(keys.ServicePrefix), nodes: f.WithNodes}
	case f.Service != "":
		return target{stored: keys.ServiceInstances(f.Service), nodes: f.WithNodes}
	case f.Key != nil:
		return target{stored: keys.KVKey(f.Key), exact: true}
	}
	return target{stored: keys.KVKey(f.Prefix)}
}

func (t target) matches(stored []byte) bool {
	if t.exact {
		return bytes.Equal(stored, t.stored)
	}
	return bytes.HasPrefix(stored, t.stored) || (t.nodes && isOfNode(stored))
}

// affectedBy reports whether a change may affect the target.
func (t target) affectedBy(c *history.Change) bool {
	if !c.Prefix {
		return t.matches(c.Key)
	}
	deletesAll := bytes.HasPrefix(t.stored, c.Key)
	deletesPart := !t.exact && bytes.HasPrefix(c.Key, t.stored)
	return deletesAll || deletesPart
}

// watched reports whether changes of a stored key wake watchers. Changes of internal
// records do not.
func watched(stored []byte) bool { return !bytes.HasPrefix(stored, []byte(keys.SysPrefix)) }
