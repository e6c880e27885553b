package fsm

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Event is one change of a key, an instance of a service or a check of a node, as a watcher sees it.
// It is shared between watchers: do not modify it.
type Event struct {
	// Index is the Raft index of the entry that made the change; the events of
	// one index are ordered by key, keys of users first.
	Index uint64
	// Key is the key as users know it; nil for a service.
	Key     []byte
	Deleted bool
	// Record is the new record of a key; nil if Deleted.
	Record *record.KV

	// Name and ID say which instance of a service it is; empty for a key.
	Name, ID string
	// Service is the new record of the instance; nil if Deleted.
	Service *record.Service

	// Node is the node of a node's check, whose id is ID; empty for everything
	// else.
	Node string
	// Check is the new record of a node's check; nil if Deleted.
	Check *record.Check
}

// Filter says what to watch: one key, every key with a prefix, the instances of one
// service or of all, the checks of one node or of all. The first field that is set
// counts.
type Filter struct {
	// Sessions, Nodes and UserEvents: all records of the kind. They are only for WaitChange: they have no Event.
	Sessions, Nodes, UserEvents bool
	// NodeChecks: the checks of all nodes. The checks of an instance are part
	// of the instance.
	NodeChecks bool
	// Node, if not empty, is the node whose checks to watch.
	Node string
	// Services: the instances of all services.
	Services bool
	// Service, if not empty, is the service whose instances to watch.
	Service string
	// Key, if not nil, is the one key to watch, and Prefix is ignored.
	Key []byte
	// Prefix is the start of the keys to watch; empty means every key.
	Prefix []byte
}

// target is a Filter in terms of stored keys, as changes have them. To watch
// another kind of record, add a case to Filter.target, an entry to watched and
// a field to Event.
type target struct {
	stored []byte
	exact  bool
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
		return target{stored: []byte(keys.ServicePrefix)}
	case f.Service != "":
		return target{stored: keys.ServiceInstances(f.Service)}
	case f.Key != nil:
		return target{stored: keys.KVKey(f.Key), exact: true}
	}
	return target{stored: keys.KVKey(f.Prefix)}
}

func (t target) matches(stored []byte) bool {
	if t.exact {
		return bytes.Equal(stored, t.stored)
	}
	return bytes.HasPrefix(stored, t.stored)
}

// concerns reports whether a change may affect the target.
func (t target) concerns(c *mvcc.Change) bool {
	if !c.Prefix {
		return t.matches(c.Key)
	}
	return bytes.HasPrefix(t.stored, c.Key) || !t.exact && bytes.HasPrefix(c.Key, t.stored)
}

// watched reports whether changes of a stored key wake watchers. Those of internal
// records do not.
func watched(stored []byte) bool { return !hasPrefix(stored, keys.SysPrefix) }

func hasPrefix(stored []byte, prefix string) bool {
	return len(stored) >= len(prefix) && string(stored[:len(prefix)]) == prefix
}

// newEvent makes the event of a stored change.
func newEvent(c *mvcc.Change) (*Event, error) {
	ev := &Event{Index: c.Index, Deleted: c.Deleted}
	if key, ok := keys.UserKey(c.Key); ok {
		ev.Key = key
		if !c.Deleted {
			ev.Record = new(record.KV)
			return ev, decodeChange(c, ev.Record)
		}
		return ev, nil
	}
	if node, id, ok := keys.NodeCheckName(c.Key); ok {
		ev.Node, ev.ID = node, id
		if !c.Deleted {
			ev.Check = new(record.Check)
			return ev, decodeChange(c, ev.Check)
		}
		return ev, nil
	}
	name, id, ok := keys.ServiceName(c.Key)
	if !ok {
		return nil, fmt.Errorf("change at %d: %q is not the key of a watched record", c.Index, c.Key)
	}
	ev.Name, ev.ID = name, id
	if !c.Deleted {
		ev.Service = new(record.Service)
		return ev, decodeChange(c, ev.Service)
	}
	return ev, nil
}

func decodeChange(c *mvcc.Change, m proto.Message) error {
	if err := keys.DecodeRecord(c.Value, m); err != nil {
		return fmt.Errorf("change of %q at %d: %w", c.Key, c.Index, err)
	}
	return nil
}
