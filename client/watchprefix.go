package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// After WatchPrefix has copied a state, it waits copyPauseFactor times as long before the next
// copy, but at most maxCopyPause. No change is applied during a copy, so without the pause a large
// prefix that changes often would take a whole CPU and still fall behind.
const (
	copyPauseFactor = 4
	maxCopyPause    = 5 * time.Second
)

// errPermissionsChanged means that keys may have become readable or hidden without an event.
var errPermissionsChanged = errors.New("the permissions of the token have changed")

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
}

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
// It resumes after the loss of a connection or a leader. It lists the keys again if the history no
// longer reaches back, after a restore, in a cluster that was set up anew, and within about 2 s of
// a change of the token's permissions; the next state may then equal the last. Index never
// decreases within one cluster. It ends as WatchService does. While the cluster has no leader it
// yields no changes, so the last state may be out of date.
//
// The options are Stale and MaxStale, and apply to the first state. With Stale, a program can start
// while the cluster has no majority.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, options ...ReadOption) iter.Seq2[PrefixState, error] {
	return func(yield func(PrefixState, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		m := &mirror{client: c, prefix: prefix, changed: make(chan struct{}, 1)}
		var failure error
		running.Go(func() {
			failure = m.run(ctx, options)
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

// mirror keeps the state of a prefix up to date. It runs in its own goroutine, so that a slow
// consumer does not delay the stream.
type mirror struct {
	client *Client
	prefix string
	// failures counts the lists since the last change.
	failures int

	mu    sync.Mutex
	state PrefixState
	// changed holds a token if state is newer than its last copy.
	changed chan struct{}
}

// run lists and watches until the context ends, or an error occurs that a retry would get again.
func (m *mirror) run(ctx context.Context, options []ReadOption) error {
	listed := false
	for {
		list, err := m.list(ctx, options)
		if err == nil {
			listed = true
			options = nil // a stale list could be older than the last state
			err = m.watch(ctx, list)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		retries := needsNewList(err) || (listed && resumable(err))
		if !retries {
			return err
		}
		_ = sleep.For(ctx, apicall.Backoff(m.failures)) // the loop checks ctx
		m.failures++
	}
}

// needsNewList reports whether an error means that a list cannot be continued.
func needsNewList(err error) bool {
	// A cluster whose disks were reset to an earlier copy may lack the index of the list.
	if e, ok := errors.AsType[*Error](err); ok && e.NewestIndex > 0 {
		return true
	}
	return errors.Is(err, ErrCompacted) || errors.Is(err, ErrReset) || errors.Is(err, errPermissionsChanged)
}

// list replaces the state.
func (m *mirror) list(ctx context.Context, options []ReadOption) (Meta, error) {
	var first *Meta
	entries := map[string]Entry{}
	for page, err := range m.client.pages(ctx, ListOptions{Prefix: m.prefix}, true, options) {
		if err != nil {
			return Meta{}, err
		}
		if first == nil {
			first = &page.Meta
		}
		if page.Meta.Permissions != first.Permissions {
			return Meta{}, errPermissionsChanged
		}
		for _, entry := range page.Entries {
			entries[entry.Key] = entry
		}
	}
	if first.Index == 0 {
		return Meta{}, errNoIndex
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = PrefixState{Index: first.Index, Entries: entries}
	m.signal()
	return *first, nil
}

// watch applies the changes after a list until an error occurs.
func (m *mirror) watch(ctx context.Context, list Meta) error {
	w := &watcher{client: m.client, options: WatchOptions{Prefix: m.prefix, Cluster: list.Cluster}, list: &list, complete: list.Index, known: true}
	w.yield = func(change Change) bool {
		m.failures = 0
		m.apply(change)
		return true
	}
	return w.run(ctx)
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
	entries := make(map[string]Entry, len(m.state.Entries))
	for key, entry := range m.state.Entries {
		entry.Value = bytes.Clone(entry.Value)
		entries[key] = entry
	}
	return PrefixState{Index: m.state.Index, Entries: entries}
}
