package mvcc

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// LogEvents returns the restores, recoveries and drops of the history up to the view's index, the
// oldest first. The caller may change the slice.
func (v *View) LogEvents() ([]*record.LogEvent, error) {
	if v.engine == nil {
		return nil, ErrClosed
	}
	// The list has no history, so a view of the past takes it from its base.
	state, value, err := v.read(keys.LogEventsKey())
	if err != nil || !state.found {
		return nil, err
	}
	var list record.LogEvents
	if err := keys.DecodeAt(keys.LogEventsKey(), value, &list); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Events, func(e *record.LogEvent) bool { return e.Index > v.index }), nil
}

// WithLogEvent adds an event to a complete state, and gives the state the event's index.
func WithLogEvent(from snapshot.Source, event *record.LogEvent) snapshot.Source {
	list := new(record.LogEvents)
	edit := func() { list.Add(event) }
	return &edited{from: from, index: event.Index, key: keys.LogEventsKey(), record: list, edit: edit}
}
