package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
)

// WatchOptions select what to watch.
type WatchOptions struct {
	// Key watches one key; Service the instances of one service; Services those of all.
	// Otherwise Prefix is watched, and if that is empty every key.
	Key, Prefix string
	Service     string
	Services    bool
	// From selects changes with an index greater than this; 0 = from now on.
	From uint64
	// Cluster is the Meta.Cluster of the response from which From comes; "" = the cluster of the
	// first connection. In any other cluster the watch ends with ErrReset.
	Cluster string
	// Since is From for an index, a time or an age. It is used if From is 0. The first connection
	// turns a time into an index, and the watch resumes by index.
	Since Point
	// OnStart is called once with the index after which the watch starts, unless the options have
	// that index. May be nil.
	OnStart func(index uint64)
	// Previous asks for the value before a delete.
	Previous bool
	// OnDisconnect is called with the error when a stream has ended or cannot be resumed yet. May
	// be nil.
	OnDisconnect func(error)
}

// EventType is put or delete.
type EventType string

// The types of events.
const (
	EventPut    EventType = "put"
	EventDelete EventType = "delete"
)

// Event is one change of one key, or of one instance of a service.
type Event struct {
	Type  EventType
	Index uint64 // of the log entry that made the change
	// Key is the key; of a service the name and id, as in "web/web-1".
	Key string
	// Instance is the new instance of a put; of a delete only Name and ID are set. nil in
	// a watch of keys. An instance that depends on its node also gets a put when the node
	// fails or recovers.
	Instance *Instance
	// Entry is the new entry of a put; of a delete only its Key is set.
	Entry Entry
	// Previous is the value before a delete, if it was asked for.
	Previous []byte
	// Time and Author are as in Entry, also for a delete. They are zero in a watch of services.
	Time   time.Time
	Author string
}

// Change has all events of one index that the watch selects and the token may read. A transaction,
// a batch and the deletion of a prefix each have one index. Concurrent writes may also share one;
// see "Batching" in the documentation of the package.
type Change struct {
	// Index is that of the log entry. A watch with this From continues after the change.
	Index uint64
	// Events has at least one event, in a watch of keys in their order. It belongs to the caller.
	Events []Event
}

// Watch yields changes in the order of their indexes, each complete and exactly once, until the
// context ends or the loop breaks. Use WatchPrefix if you need the current keys and not every step.
// A change takes about 300 bytes of memory for each event besides its key and value, and the
// deletion of a prefix has an event for each key.
//
// After the loss of a connection Watch resumes without a gap, if necessary at the next address, and
// tries to until the context ends. These errors end it: ErrCompacted if the history no longer
// reaches back at any address (also for a consumer that is too slow), ErrReset if a restore
// replaced the data or the address leads to another cluster, a refusal of the newest token or of
// the login, an error of the first connection, and that of the context.
func (c *Client) Watch(ctx context.Context, o WatchOptions) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		from := cmp.Or(o.From, o.Since.Index)
		w := &watcher{options: o, complete: from, known: from > 0}
		w.yield = func(change Change) bool { return yield(change, nil) }
		err := w.run(ctx, c)
		if !errors.Is(err, errStopped) {
			yield(Change{}, err)
		}
	}
}

// errStopped means that the consumer has left the loop.
var errStopped = errors.New("the loop over the watch has ended")

// watcher is one Watch. It implements streamHandler.
type watcher struct {
	options WatchOptions
	yield   func(Change) bool

	complete uint64  // all changes up to this index were yielded
	known    bool    // complete is set
	pending  []Event // the events of an index that is not complete yet
	// compacted counts the responses ErrCompacted since complete last changed.
	compacted int
}

// run returns the error that ends the watch.
func (w *watcher) run(ctx context.Context, c *Client) error {
	stream := &eventStream{client: c, handler: w, onDisconnect: w.options.OnDisconnect}
	for {
		err := stream.run(ctx)
		// Each node has its own history, so the next address may still have the changes.
		w.compacted++
		if !errors.Is(err, ErrCompacted) || w.compacted >= c.caller.NumNodes() {
			return err
		}
	}
}

func (w *watcher) request(resumed bool) *request {
	req := &request{Method: http.MethodGet, Path: "/watch", Read: true, Cluster: w.options.Cluster,
		Header: http.Header{"Accept": {"text/event-stream"}}}
	switch {
	case w.options.Key != "":
		req.set("key", w.options.Key)
	case w.options.Service != "":
		req.set("service", w.options.Service)
	case w.options.Services:
		req.set("services", "true")
	default:
		req.set("prefix", w.options.Prefix)
	}
	if w.options.Previous {
		req.set("prev", "true")
	}
	switch {
	case resumed && w.known:
		req.Header.Set("Last-Event-ID", strconv.FormatUint(w.complete, 10))
	case w.known:
		req.setUint("from", w.complete)
	case w.options.Since.IsTime():
		req.set("from", w.options.Since.String())
	}
	return req
}

func (w *watcher) begin(start apicall.Meta) {
	w.options.Cluster = cmp.Or(w.options.Cluster, start.Cluster)
	if !w.known && start.Index > 0 {
		w.progress(start.Index)
		if w.options.OnStart != nil {
			w.options.OnStart(start.Index)
		}
	}
	w.pending = nil // this stream repeats an index that the last one has not completed
}

func (w *watcher) handle(fr *frame) error {
	switch fr.event {
	case "put", "delete":
		return w.collect(fr)
	case "":
		if index, err := strconv.ParseUint(fr.id, 10, 64); err == nil {
			w.progress(index)
		}
		return nil
	case "permissions":
		return nil
	}
	return unknownEvent(fr)
}

// collect keeps an event until its index is complete. Only the last event of an index has an id.
func (w *watcher) collect(fr *frame) error {
	decode := decodeEvent
	if w.options.Service != "" || w.options.Services {
		decode = decodeServiceEvent
	}
	event, err := decode(fr)
	if err != nil {
		return fmt.Errorf("watching: decoding an event after index %d: %w", w.complete, err)
	}
	if w.options.Key != "" {
		event.Key, event.Entry.Key = w.options.Key, w.options.Key
	}
	w.pending = append(w.pending, event)
	if fr.hasID {
		return w.finishIndex(fr)
	}
	return nil
}

// progress records that there are no more events up to and including index.
func (w *watcher) progress(index uint64) {
	if index > w.complete || !w.known {
		w.complete, w.known = index, true
		w.compacted = 0
	}
}

// finishIndex yields the pending events.
func (w *watcher) finishIndex(fr *frame) error {
	index, err := strconv.ParseUint(fr.id, 10, 64)
	if err != nil || index <= w.complete {
		return fmt.Errorf("watching: the server sent an event with the id %q after index %d", fr.id, w.complete)
	}
	events := w.pending
	w.pending = nil
	for i := range events {
		events[i].Index = index
	}
	w.progress(index)
	more := w.yield(Change{Index: index, Events: events})
	if !more {
		return errStopped
	}
	return nil
}

func decodeEvent(fr *frame) (Event, error) {
	event := Event{Type: EventType(fr.event)}
	var previous struct {
		Prev *Entry `json:"prev"`
	}
	if err := event.Entry.UnmarshalJSON(fr.data); err != nil {
		return event, err
	}
	event.Index = event.Entry.ModifyIndex
	event.Key = event.Entry.Key
	event.Time, event.Author = event.Entry.Time, event.Entry.Author
	if event.Type == EventDelete {
		if err := json.Unmarshal(fr.data, &previous); err != nil {
			return event, err
		}
		if previous.Prev != nil {
			event.Previous = previous.Prev.Value
		}
		event.Entry = Entry{Key: event.Key}
	}
	return event, nil
}

// decodeServiceEvent is decodeEvent for a watch of services.
func decodeServiceEvent(fr *frame) (Event, error) {
	event := Event{Type: EventType(fr.event), Instance: new(Instance)}
	err := json.Unmarshal(fr.data, event.Instance)
	event.Key = event.Instance.Name + "/" + event.Instance.ID
	return event, err
}
