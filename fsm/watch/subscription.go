package watch

import (
	"context"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

var (
	// ErrReset ends a subscription when a snapshot replaces the state. The caller reads again and
	// subscribes from the index of that read.
	ErrReset = errors.New("the state was replaced by a snapshot")
	// ErrUnsubscribed is returned by Next after Close.
	ErrUnsubscribed = errors.New("subscription closed")
)

// Bounds of one result of Next, of one search in the ring and of one read of
// the history, in events. An index is never split, so a result may be longer.
const (
	nextMaxEvents  = 256
	nextMaxBytes   = 1 << 20
	scanMaxSlots   = 4096
	historyMaxRead = 4096
)

// Subscription is a cursor over the changes that match a filter. It stores no events, and at
// most a few MB of keys while it reads the history, so a slow consumer costs little. Next
// returns *mvcc.CompactedError when the history no longer reaches back to the cursor.
// One goroutine may use it; Close may be called from any other.
type Subscription struct {
	hub *Hub
	w   *watcher
	// backlog reads the changes that the ring no longer has; nil while the ring is enough.
	backlog         *mvcc.Backlog
	page, readAhead share
}

// Subscribe starts a subscription after index from, which may be one that this
// node has not applied yet. The error is a *mvcc.CompactedError if the
// history no longer reaches back to it, and ErrReset while the state is being
// replaced.
func (h *Hub) Subscribe(filter Filter, from uint64) (*Subscription, error) {
	if floor := h.db.Floor(); from < floor && from < h.RingBase() {
		return nil, &mvcc.CompactedError{Oldest: floor}
	}
	w, err := h.watch(filter.target(), from, make(chan struct{}, 1))
	if err != nil {
		return nil, err
	}
	return &Subscription{hub: h, w: w, page: share{of: h.pages}, readAhead: share{of: h.readAhead}}, nil
}

// Next waits for events and returns the events of one or more complete indexes, in order, with the
// index up to which the subscription is now complete. An index with very many events comes in
// several results; until the last of them, the subscription is complete up to the index before.
// To report progress in between, call Next with a deadline and Progress when it has passed: no
// event is lost.
//
// The error is that of ctx, ErrReset, ErrUnsubscribed, a *mvcc.CompactedError, or the error passed
// to Hub.Close.
func (s *Subscription) Next(ctx context.Context) ([]Event, uint64, error) {
	for {
		s.page.shrink(0)
		if err := ctx.Err(); err != nil {
			return nil, 0, err
		}
		slots, found, err := s.search()
		if found.events || found.idle {
			s.backlog = nil
			s.release()
		}
		switch {
		case err != nil:
			return nil, 0, err
		case found.events:
			events, err := decode(slots)
			return events, found.complete, err
		case found.history:
			events, complete, err := s.readHistory(ctx, found.complete)
			if err != nil || len(events) > 0 {
				return events, complete, err
			}
		case found.idle:
			select {
			case <-s.w.wake:
			case <-ctx.Done():
			}
		}
	}
}

// Progress returns the index up to which Next has returned everything, from
// which a new subscription can resume. It grows even while nothing matches.
func (s *Subscription) Progress() uint64 {
	s.hub.mu.RLock()
	defer s.hub.mu.RUnlock()
	if s.w.pending || s.w.err != nil {
		return s.w.cursor
	}
	return max(s.w.cursor, s.hub.ring.last)
}

// Close ends the subscription; a waiting Next returns ErrUnsubscribed.
func (s *Subscription) Close() {
	s.hub.unwatch(s.w, ErrUnsubscribed)
	s.release()
}

// searchResult is the location of the next events.
type searchResult struct {
	idle    bool // there is nothing yet, and the watcher will be woken
	events  bool // there are matching slots
	history bool // the ring does not have the next events: read the history up to complete
	// complete is the index up to which the result is complete.
	complete uint64
}

// search returns the next matching slots of the ring and moves the cursor. It
// searches a bounded part of the ring at a time; if the result has none of idle,
// events and history, call it again.
func (s *Subscription) search() ([]*slot, searchResult, error) {
	h, w := s.hub, s.w
	h.mu.RLock()
	defer h.mu.RUnlock()
	switch {
	case w.err != nil:
		return nil, searchResult{}, w.err
	case !w.pending:
		return nil, searchResult{idle: true}, nil
	case w.cursor < h.ring.base:
		return nil, searchResult{history: true, complete: h.ring.last}, nil
	}
	slots, complete, all := collect(h.ring.after(w.cursor), w.target)
	if complete == w.cursor && !all {
		// The next index has the deletion of a prefix. The ring does not list the keys.
		return nil, searchResult{history: true, complete: complete + 1}, nil
	}
	if all {
		complete = h.ring.last // not below the cursor, or it would not be pending
		w.pending = false
	}
	w.cursor = complete
	return slots, searchResult{events: len(slots) > 0, complete: complete}, nil
}

// collect returns the first matching slots of recent, within the bounds and without
// splitting an index. It returns the last index that it has searched, and whether that
// was the last of all. It stops before an index that deletes a prefix which may have
// had keys of the target.
func collect(recent []*slot, t target) (picked []*slot, complete uint64, all bool) {
	size := 0
	for i, s := range recent {
		full := len(picked) >= nextMaxEvents || size >= nextMaxBytes || i >= scanMaxSlots
		if full && s.change.Index != complete {
			return picked, complete, false
		}
		if s.change.Prefix && t.affectedBy(&s.change) { // the first of its index
			return picked, s.change.Index - 1, false
		}
		complete = s.change.Index
		if t.matches(s.change.Key) {
			picked = append(picked, s)
			size += s.size()
		}
	}
	return picked, complete, true
}

func decode(slots []*slot) ([]Event, error) {
	events := make([]Event, len(slots))
	for i, s := range slots {
		ev, err := s.get()
		if err != nil {
			return nil, err
		}
		events[i] = *ev
	}
	return events, nil
}

// readHistory reads the next events from the engine, up to index upTo, and
// moves the cursor.
func (s *Subscription) readHistory(ctx context.Context, upTo uint64) ([]Event, uint64, error) {
	w := s.w
	changes, complete, err := s.readPage(ctx, upTo)
	if err == nil && complete <= w.cursor && len(changes) == 0 {
		err = fmt.Errorf("the engine returned no changes after index %d", w.cursor)
	}
	var events []Event
	for i := 0; i < len(changes) && err == nil; i++ {
		if !w.matches(changes[i].Key) {
			continue
		}
		var ev *Event
		if ev, err = newEvent(&changes[i]); err == nil {
			events = append(events, *ev)
		}
	}
	// If the state was replaced meanwhile, the events may be of either state:
	// return only the watcher's error.
	s.hub.mu.RLock()
	defer s.hub.mu.RUnlock()
	if w.err != nil {
		s.release() // Close may have run before the page was read
		return nil, 0, w.err
	}
	if err != nil {
		return nil, 0, fmt.Errorf("reading history: %w", err)
	}
	w.cursor = complete
	return events, complete, nil
}
