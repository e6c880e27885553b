package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// After WatchPrefix has copied a state, it waits copyPauseFactor times as long before the next
// copy, but at most maxCopyPause. No change is applied during a copy, so without the pause a large
// prefix that changes often would take a whole CPU and still fall behind.
const (
	copyPauseFactor = 4
	maxCopyPause    = 5 * time.Second
)

// PrefixState has all keys of a prefix that the token may read, as they were at one index.
type PrefixState struct {
	// Index is the index at which a list returns these entries.
	Index uint64
	// Cluster is the id of the cluster to which Index belongs. It changes if the cluster was set up
	// anew, and a missing key has then not been deleted.
	Cluster string
	// Partial reports that the token may not read every possible key with the prefix, so a missing
	// key may be hidden.
	Partial bool
	// Entries has the entries by their full keys, and is never nil. ExpiresIn is the rest of the
	// TTL at the time when the client received the entry.
	Entries map[string]Entry
	// Changed is nil without the option OnlyChanges. If it is not nil, it has the keys that were
	// written or deleted since the previous state, and Entries has only those of them that exist.
	Changed map[string]bool
}

// Merge makes s include the state that follows it. It takes over the maps of next, and modifies
// those of s. The result has all keys if one of the two has.
func (s *PrefixState) Merge(next PrefixState) {
	if next.Changed == nil {
		*s = next
		return
	}
	s.Index = next.Index
	for key := range next.Changed {
		delete(s.Entries, key)
	}
	maps.Copy(s.Entries, next.Entries)
	if s.Changed != nil {
		maps.Copy(s.Changed, next.Changed)
	}
}

// OnlyChanges is an option of WatchPrefix for large prefixes; other reads ignore it. Unless the
// node has sent all keys again, a state then has only what has changed; see PrefixState.Changed and
// PrefixState.Merge. The client copies nothing, and keeps only what it has not yielded yet.
type OnlyChanges struct{}

func (OnlyChanges) read(*request) {}

// OnDisconnect is an option of WatchPrefix; other reads ignore it. The function gets the error when
// a stream has ended or cannot be resumed yet. It is called from another goroutine.
type OnDisconnect func(error)

func (OnDisconnect) read(*request) {}

// WatchPrefix yields the keys that begin with prefix: first the current ones, even if there are
// none, and then the new ones after changes. A state never has a part of a transaction. The caller
// may keep and modify it.
//
//	for state, err := range c.WatchPrefix(ctx, "app/") {
//
// Each state is the newest that the client has received. Unlike Watch it may skip intermediate
// states, so it cannot fail because it is slow. Only changes cross the network, but each state is a
// copy of all entries. For a large prefix, WatchPrefix skips states so that copying takes about a
// fifth of one CPU at most.
//
// It resumes after the loss of a connection or a leader. The node sends all keys again if its
// history no longer reaches back, after a restore, in a cluster that was set up anew, and within
// about 2 s of a change of the token's permissions; the next state may then equal the last. Index
// never decreases within one cluster. It ends as WatchService does. While the cluster has no leader
// it yields no changes, so the last state may be out of date.
//
// The options are OnDisconnect, OnlyChanges, Stale and MaxStale. The last two apply to the first
// state, so that a program can start while the cluster has no majority.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, options ...ReadOption) iter.Seq2[PrefixState, error] {
	return func(yield func(PrefixState, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		m := &mirror{prefix: prefix, options: options, changed: make(chan struct{}, 1)}
		stream := &eventStream{client: c, handler: m}
		for _, option := range options {
			switch option := option.(type) {
			case OnDisconnect:
				stream.onDisconnect = option
			case OnlyChanges:
				m.onlyChanges = true
			}
		}
		var failure error
		running.Go(func() {
			failure = stream.run(ctx)
			close(m.changed)
		})
		for range m.changed {
			begin := time.Now()
			state := m.copyState()
			pause := min(copyPauseFactor*time.Since(begin), maxCopyPause)
			nextCopy := time.Now().Add(pause)
			if !yield(state, nil) {
				return
			}
			if sleep.For(ctx, time.Until(nextCopy)) != nil {
				yield(PrefixState{}, ctx.Err())
				return
			}
		}
		yield(PrefixState{}, failure)
	}
}

// mirror keeps the state of a prefix up to date. It implements streamHandler, and runs in its own
// goroutine, so that a slow consumer does not delay the stream.
type mirror struct {
	prefix      string
	options     []ReadOption
	onlyChanges bool

	// lastID is the id with which a new connection continues m.state; "" before the first state.
	lastID string
	// next is a new state that is not complete yet, or nil.
	next *PrefixState
	// pending has the events of a change that is not complete yet.
	pending []Event

	mu sync.Mutex
	// state has, with onlyChanges, only what the consumer has not got yet.
	state PrefixState
	// changed holds a token if state is newer than its last copy.
	changed chan struct{}
}

// request omits the header Accept, with which a node would report that it is unavailable in an
// event. A status makes the caller try the next node at once.
func (m *mirror) request(bool) *request {
	req := &request{Method: http.MethodGet, Path: "/watch", Read: true}
	req.set("prefix", m.prefix)
	req.set("state", "true")
	if m.lastID == "" {
		return req.applyRead(m.options)
	}
	req.Header = http.Header{}
	req.Header.Set("Last-Event-ID", m.lastID)
	return req
}

// begin drops what the previous connection has not completed.
func (m *mirror) begin(apicall.Meta) {
	m.next = nil
	m.pending = nil
}

func (m *mirror) handle(fr *frame) (err error) {
	switch fr.event {
	case "reset":
		return m.startOver(fr) // lastID stays, so that the previous state can still be continued
	case "put", "delete":
		err = m.collect(fr)
	case "synced":
		err = m.replaceState()
	case "", "alive":
	default:
		err = unknownEvent(fr)
	}
	if err == nil && fr.hasID {
		m.lastID = fr.id
	}
	return err
}

// startOver begins a new state. It may follow a part of a change.
func (m *mirror) startOver(fr *frame) error {
	var about wire.WatchState
	if err := json.Unmarshal(fr.data, &about); err != nil {
		return fmt.Errorf("watching %q: decoding the start of a state: %w", m.prefix, err)
	}
	m.pending = nil
	m.next = &PrefixState{
		Index:   about.Index,
		Cluster: about.Cluster,
		Partial: about.Partial,
		Entries: map[string]Entry{},
	}
	return nil
}

func (m *mirror) replaceState() error {
	if m.next == nil {
		return fmt.Errorf("watching %q: the server ended a state that it had not begun", m.prefix)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = *m.next
	m.next = nil
	m.signal()
	return nil
}

// collect adds an event to the new state or to a change. Only the last event of a change has an id.
func (m *mirror) collect(fr *frame) error {
	event, err := decodeEvent(fr)
	switch {
	case err != nil:
		return fmt.Errorf("watching %q: decoding an event: %w", m.prefix, err)
	case m.next != nil:
		m.next.Entries[event.Key] = event.Entry
		return nil
	case m.lastID == "":
		return fmt.Errorf("watching %q: the server sent a change before the state", m.prefix)
	}
	m.pending = append(m.pending, event)
	if fr.hasID {
		m.apply(Change{Index: event.Index, Events: m.pending})
		m.pending = nil
	}
	return nil
}

func (m *mirror) apply(change Change) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, event := range change.Events {
		if event.Type == EventDelete {
			delete(m.state.Entries, event.Key)
		} else {
			m.state.Entries[event.Key] = event.Entry
		}
		if m.state.Changed != nil {
			m.state.Changed[event.Key] = true
		}
	}
	m.state.Index = change.Index
	m.signal()
}

// signal wakes the consumer. The caller holds mu.
func (m *mirror) signal() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// copyState returns a state that shares no mutable memory with the mirror.
func (m *mirror) copyState() PrefixState {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.changed: // the copy includes this change
	default:
	}
	state := m.state
	if m.onlyChanges {
		m.state.Entries, m.state.Changed = map[string]Entry{}, map[string]bool{}
		return state
	}
	state.Entries = make(map[string]Entry, len(m.state.Entries))
	for key, entry := range m.state.Entries {
		entry.Value = bytes.Clone(entry.Value)
		state.Entries[key] = entry
	}
	return state
}
