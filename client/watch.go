package client

import (
	"bufio"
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
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// streamIdleTimeout is how long a stream may have no data. The server sends a comment every 2 s.
const streamIdleTimeout = 4500 * time.Millisecond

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
	// a watch of keys. Its field Healthy ignores the instance's node, whose changes cause no
	// events; WatchService includes the node.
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
	// Events has at least one event, in the order of their keys. It belongs to the caller.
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
		w := &watcher{client: c, options: o, complete: from, known: from > 0}
		w.yield = func(change Change) bool { return yield(change, nil) }
		if err := w.run(ctx); err != nil {
			yield(Change{}, err)
		}
	}
}

// watcher is one Watch.
type watcher struct {
	client  *Client
	options WatchOptions
	yield   func(Change) bool
	// list, if not nil, describes the list that the watch continues. The watch then retries its
	// first connection, too, and ends with errPermissionsChanged if the permissions differ.
	list *Meta

	complete uint64  // all changes up to this index were yielded
	known    bool    // complete is set
	pending  []Event // the events of an index that is not complete yet
	stopped  bool    // the consumer has left the loop
	failures int     // connections in a row without a frame
	// compacted counts the responses ErrCompacted since complete last changed.
	compacted int
}

// run returns the error that ends the watch; nil if the consumer has left the loop.
func (w *watcher) run(ctx context.Context) error {
	connected := w.list != nil
	for {
		err := w.connection(ctx, connected)
		if w.stopped {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, ErrCompacted) {
			// Each node has its own history, so the next address may still have the changes.
			w.compacted++
			if w.compacted < w.client.caller.NumNodes() {
				continue
			}
		}
		var lost *streamLost
		if !errors.As(err, &lost) {
			if !connected || !resumable(err) {
				return err
			}
		} else {
			connected = true
		}
		if w.options.OnDisconnect != nil {
			w.options.OnDisconnect(err)
		}
		if sleep.For(ctx, apicall.Backoff(w.failures)) != nil {
			return ctx.Err()
		}
		w.failures++
	}
}

// resumable reports whether to try again after an error. Only an error that the same request would
// get again ends the watch.
func resumable(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	noResponse := (e.Status == 0 && e.Code == apicall.CodeUnreachable) || e.Code == apicall.CodeConnectionLost
	return noResponse || e.Status >= 500 || errors.Is(e, ErrNotApplied)
}

// errQuiet means that the stream had no data for too long.
var errQuiet = errors.New("the node sent no data in time")

// streamLost is the end of a stream that can be resumed.
type streamLost struct{ cause error }

func (s *streamLost) Error() string { return "watch interrupted: " + s.cause.Error() }
func (s *streamLost) Unwrap() error { return s.cause }

// connection opens one stream and yields from it until it ends.
func (w *watcher) connection(ctx context.Context, resumed bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, leave, err := w.client.openStream(ctx, w.request(resumed))
	if err == nil {
		defer resp.Body.Close()
		err = w.consume(ctx, cancel, resp)
	}
	unavailable := errors.Is(err, errQuiet) || errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotReady)
	// Each node has its own history, so another node may still have the compacted events.
	if unavailable || errors.Is(err, ErrCompacted) {
		leave()
	}
	return err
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

// consume reads one stream. It returns *streamLost if the stream can be resumed.
func (w *watcher) consume(ctx context.Context, cancel context.CancelCauseFunc, resp *http.Response) error {
	start := apicall.MetaOf(resp.Header)
	w.options.Cluster = cmp.Or(w.options.Cluster, start.Cluster)
	if !w.known && start.Index > 0 {
		w.progress(start.Index)
		if w.options.OnStart != nil {
			w.options.OnStart(start.Index)
		}
	}
	if w.list != nil && w.list.Permissions != start.Permissions {
		return errPermissionsChanged
	}
	w.pending = nil // this stream repeats an index that the last one has not completed
	quiet := time.AfterFunc(streamIdleTimeout, func() { cancel(errQuiet) })
	defer quiet.Stop()
	frames := &frameReader{r: bufio.NewReader(&aliveReader{resp.Body, func() { quiet.Reset(streamIdleTimeout) }})}
	var fr frame
	for {
		if err := frames.next(&fr); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return &streamLost{err}
		}
		w.failures = 0
		// A slow consumer must not look like a silent node.
		quiet.Stop()
		if err := w.frame(&fr); err != nil || w.stopped {
			return err
		}
		quiet.Reset(streamIdleTimeout)
	}
}

func (w *watcher) frame(fr *frame) error {
	switch fr.event {
	case "put", "delete":
		return w.collect(fr)
	case "":
		if index, err := strconv.ParseUint(fr.id, 10, 64); err == nil {
			w.progress(index)
		}
		return nil
	case "permissions":
		if w.list != nil {
			return errPermissionsChanged
		}
		return nil
	case "error":
		return w.errorFrame(fr)
	}
	return fmt.Errorf("watching: unknown kind of event %q", fr.event)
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
	w.stopped = !w.yield(Change{Index: index, Events: events})
	return nil
}

// errorFrame returns the error with which the server has ended a stream.
func (w *watcher) errorFrame(fr *frame) error {
	e := apicall.DecodeError(0, nil, fr.data)
	if e.Code == "http_0" {
		return &streamLost{errors.New("the server ended the watch: " + string(fr.data))}
	}
	// The client or its host agent may have a newer token. If not, the next connection is refused.
	if resumable(e) || errors.Is(e, ErrUnauthenticated) {
		return &streamLost{e}
	}
	return e
}

func decodeEvent(fr *frame) (Event, error) {
	event := Event{Type: EventType(fr.event)}
	var previous struct {
		Prev *Entry `json:"prev"`
	}
	if err := event.Entry.UnmarshalJSON(fr.data); err != nil {
		return event, err
	}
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
