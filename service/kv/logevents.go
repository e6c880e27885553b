package kv

import (
	"bytes"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

var eventKinds = map[record.LogEvent_Kind]string{
	record.LogEvent_RESTORE:      wire.LogRestore,
	record.LogEvent_RECOVERY:     wire.LogRecovery,
	record.LogEvent_HISTORY_DROP: wire.LogHistoryDrop,
}

// pageEvents returns the events of a page, the newest first. after and next are the indexes of the
// cursors at which the page begins and ends; 0 = none. So each event is on exactly one page.
func pageEvents(v request.View, o LogOptions, after, next uint64) ([]wire.LogEvent, error) {
	stored, err := v.LogEvents()
	if err != nil {
		return nil, err
	}
	var events []wire.LogEvent
	for _, e := range slices.Backward(stored) {
		onPage := e.Index >= next && (after == 0 || e.Index < after)
		if onPage && o.selectsEvent(e) {
			events = append(events, wire.LogEvent{
				Index: e.Index, Time: record.WallTime(e.Time), Author: e.Author,
				Kind: eventKinds[e.Kind], Prefix: string(e.Prefix),
			})
		}
	}
	return events, nil
}

// selectsEvent reports whether an event passes the filters, and affects any of the selected keys.
// It compares times directly, because the history may have no index for them.
func (o *LogOptions) selectsEvent(e *record.LogEvent) bool {
	at := record.WallTime(e.Time)
	switch {
	case e.Index <= o.Since.Index,
		o.Since.IsTime() && !at.After(o.Since.TimeAt(time.Now())),
		!o.Until.IsZero() && at.After(o.Until),
		o.Author != "" && e.Author != o.Author && e.Author != record.StatedAuthor(o.Author):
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
