package kv

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

var eventKinds = map[record.LogEvent_Kind]string{
	record.LogEvent_RESTORE:      wire.LogRestore,
	record.LogEvent_RECOVERY:     wire.LogRecovery,
	record.LogEvent_HISTORY_DROP: wire.LogHistoryDrop,
}

// pageEvents returns the events of a page, the newest first. after and next are the indexes of the
// cursors at which the page begins and ends; 0 = none. So each event is on exactly one page.
func pageEvents(stored []*record.LogEvent, o LogOptions, after, next uint64) []wire.LogEvent {
	var events []wire.LogEvent
	for _, e := range slices.Backward(stored) {
		onPage := e.Index >= next && (after == 0 || e.Index < after)
		if onPage && o.selectsEvent(e) {
			events = append(events, eventOf(e))
		}
	}
	return events
}

func eventAt(stored []*record.LogEvent, index uint64) (wire.LogEvent, bool) {
	for _, e := range stored {
		if e.Index == index {
			return eventOf(e), true
		}
	}
	return wire.LogEvent{}, false
}

func eventOf(e *record.LogEvent) wire.LogEvent {
	return wire.LogEvent{
		Index: e.Index, Time: record.WallTime(e.Time), Author: e.Author,
		Kind: eventKinds[e.Kind], Prefix: string(e.Prefix),
	}
}

// ExplainMissingChange takes the error of a search for the change at an index. If the caller can
// see an event at that index, the result is a not_found that names it. Otherwise it is cause.
func (k *KV) ExplainMissingChange(ctx context.Context, c *request.Caller, index uint64, cause error) error {
	code := apierror.Of(ctx, cause).Code
	if code != "not_found" && code != "compacted" {
		return cause
	}
	v, err := k.node.ViewAt(k.backend.Published())
	if err != nil {
		return cause
	}
	defer v.Close()
	events, err := request.ViewFor(ctx, c, v).LogEvents()
	e, found := eventAt(events, index)
	if err != nil || !found {
		return cause
	}
	return apierror.New("not_found", "%s: choose a change from the log", e.DescribeIndex())
}

// selectsEvent reports whether an event passes the filters, and affects any of the selected keys.
// It compares times directly, because the history may have no index for them.
func (o *LogOptions) selectsEvent(e *record.LogEvent) bool {
	at := record.WallTime(e.Time)
	switch {
	case e.Index <= o.Since.Index,
		o.Since.IsTime() && !at.After(o.Since.TimeAt(time.Now())),
		!o.Until.IsZero() && at.After(o.Until),
		!o.selectsAuthor(e.Author):
		return false
	}
	return bytes.HasPrefix(o.Prefix, e.Prefix) || (!o.Exact && bytes.HasPrefix(e.Prefix, o.Prefix))
}

// eventsSize estimates the memory of events, in bytes.
func eventsSize(events []wire.LogEvent) (size int) {
	for _, e := range events {
		size += logEntryBytes + len(e.Author) + len(e.Prefix)
	}
	return size
}
