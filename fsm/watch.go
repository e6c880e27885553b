package fsm

import (
	"context"

	"github.com/neogan74/konsul/fsm/watch"
	"github.com/neogan74/konsul/internal/persistence/history"
)

type (
	// Filter selects the changes for Subscribe and WaitChange.
	Filter = watch.Filter
	// Event is one change.
	Event = watch.Event
	// Subscription is a cursor over changes.
	Subscription = watch.Subscription
)

// EventOverhead is the memory of an Event besides its key and value, in bytes.
const EventOverhead = watch.EventOverhead

var (
	// ErrReset ends a subscription whose position is before a restore.
	ErrReset = watch.ErrReset
	// ErrGap ends or refuses a subscription whose position is before a snapshot from which this
	// node has caught up.
	ErrGap = watch.ErrGap
	// ErrUnsearched means that WaitChange has ended before it knew whether there was a change.
	ErrUnsearched = watch.ErrUnsearched
)

// Subscribe starts a subscription after index from; see [watch.Hub.Subscribe].
func (f *FSM) Subscribe(filter Filter, from uint64) (*Subscription, error) {
	return f.hub.Subscribe(filter, from)
}

// WaitChange waits for a matching change at an index above after; see [watch.Hub.WaitChange].
func (f *FSM) WaitChange(ctx context.Context, after uint64, filters ...Filter) error {
	return f.hub.WaitChange(ctx, after, filters...)
}

// Recent returns the matching changes that are still in memory; see [watch.Hub.Recent].
func (f *FSM) Recent(filter Filter, after uint64) (changes []history.Change, last uint64, found bool) {
	return f.hub.Recent(filter, after)
}

// EndWatches ends all open and future subscriptions and calls of WaitChange with err.
func (f *FSM) EndWatches(err error) { f.hub.Close(err) }
