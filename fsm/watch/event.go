package watch

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Event is one change of a key, an instance of a service, a node or its check, as a watcher sees
// it. It is shared between watchers: do not modify it.
type Event struct {
	// Index is the Raft index of the entry that made the change; the events of
	// one index are ordered by key, keys of users first.
	Index uint64
	// Key is the key without the prefix of the engine; nil for a service.
	Key     []byte
	Deleted bool
	// Record is the new record of a key; nil if Deleted.
	Record *record.KV
	// Annotation has the time and the author of the deletion of a key.
	Annotation *record.Annotation

	// Name and ID identify the instance of a service; they are empty for a key. Name and Node are
	// folded (keys.Fold), so that a deletion has the same ones as the registration.
	Name, ID string
	// Service is the new record of the instance; nil if Deleted.
	Service *record.Service
	// NodeStatus is as in registry.Instance. Only service/watches sets it, in its own copy.
	NodeStatus record.Status

	// Node is the id of a node that has changed, or whose check ID has; empty for everything else.
	// Such an event has no record.
	Node string
}

// newEvent makes the event of a stored change.
func newEvent(c *history.Change) (*Event, error) {
	ev := &Event{Index: c.Index, Deleted: c.Deleted}
	if key, ok := keys.UserKey(c.Key); ok {
		ev.Key = key
		if c.Deleted {
			ev.Annotation = c.Annotation
			return ev, nil
		}
		var err error
		ev.Record, err = keys.DecodeKV(c.Value) // shares the value with the ring and the cache
		return ev, changeError(c, err)
	}
	if node, id, ok := keys.NodeCheckName(c.Key); ok {
		ev.Node, ev.ID = node, id
		return ev, nil
	}
	if node, ok := keys.NodeID(c.Key); ok {
		ev.Node = node
		return ev, nil
	}
	name, id, ok := keys.ServiceName(c.Key)
	if !ok {
		return nil, fmt.Errorf("change at %d: %q is not the key of a watched record", c.Index, c.Key)
	}
	ev.Name, ev.ID = name, id
	if !c.Deleted {
		ev.Service = new(record.Service)
		return ev, changeError(c, keys.DecodeRecord(c.Value, ev.Service))
	}
	return ev, nil
}

// changeError adds the key and the index of a change to err, which may be nil.
func changeError(c *history.Change, err error) error {
	if err != nil {
		return fmt.Errorf("change of %q at %d: %w", c.Key, c.Index, err)
	}
	return nil
}
