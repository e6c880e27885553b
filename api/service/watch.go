package service

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// WatchSubject is the kind of data that a watch follows.
type WatchSubject int

// The subjects of a watch.
const (
	WatchKey      WatchSubject = iota // the key with the name
	WatchPrefix                       // the keys that begin with the name
	WatchService                      // the instances of the service with the name
	WatchServices                     // all instances
)

// WatchOptions selects the changes of a watch.
type WatchOptions struct {
	Subject WatchSubject
	Name    string
	// Resume starts the watch after the index From. Without it the watch starts at or above every
	// acknowledged write.
	Resume bool
	From   uint64
}

// filter returns the filter of the subject, if the caller may read it.
func (o *WatchOptions) filter(c *Caller) (fsm.Filter, error) {
	name := []byte(o.Name)
	switch o.Subject {
	case WatchKey:
		return fsm.Filter{Key: name}, cmp.Or(CheckKey("key", name), c.require(OnNamed(acl.Keys, acl.Read).For(name)))
	case WatchPrefix:
		return fsm.Filter{Prefix: name}, cmp.Or(checkPrefix("prefix", name), c.require(OnEach(acl.Read, acl.Keys).For(name)))
	case WatchService:
		return fsm.Filter{Service: o.Name}, c.require(OnNamed(acl.Services, acl.Read).For(name))
	default:
		return fsm.Filter{Services: true}, c.require(OnEach(acl.Read, acl.Services))
	}
}

// Watch is a cursor over the changes that a caller may read. It is not safe for concurrent use.
type Watch struct {
	c   *Caller
	sub Subscription
	// ctx is the long context that derives from request.
	ctx, request context.Context
	end          func()

	complete uint64
	past     View // the state before the last event of Previous
}

// Watch starts a watch, and sets the caller's position to its start. The caller needs read
// permission for the key or the service, or for at least one name of the other subjects. The error
// is compacted if the history does not reach back to o.From. The watch must be closed.
func (s *Service) Watch(ctx context.Context, c *Caller, o WatchOptions) (_ *Watch, err error) {
	filter, err := o.filter(c)
	if err != nil {
		return nil, err
	}
	leave, err := c.origin.EnterWaiting()
	if err != nil {
		return nil, err
	}
	w := &Watch{c: c, request: ctx}
	w.complete, err = c.watchStart(ctx, o)
	if err == nil {
		w.sub, err = s.node.Subscribe(filter, w.complete)
	}
	if err != nil {
		leave()
		return nil, err
	}
	var cancel context.CancelFunc
	w.ctx, cancel = c.longContext(ctx)
	w.end = func() { cancel(); leave() }
	s.watches.Add(1)
	return w, nil
}

// OpenWatches returns the number of watches that are not closed.
func (s *Service) OpenWatches() int64 { return s.watches.Load() }

// watchStart returns the index after which a watch starts. An index from the client may be ahead of
// this node, but not of the cluster.
func (c *Caller) watchStart(ctx context.Context, o WatchOptions) (uint64, error) {
	if err := c.beginWait(ctx); err != nil {
		return 0, err
	}
	node := c.s.node
	if !o.Resume || o.From > node.Published() {
		newest, err := c.s.newestIndex(ctx)
		switch {
		case err != nil:
			return 0, err
		case !o.Resume:
			o.From = newest
		case o.From > newest:
			e := BadRequest("index %d is newer than the newest, %d", o.From, newest)
			e.Numbers = []Number{{Name: "newest_index", Value: newest}}
			return 0, e
		}
	}
	leader, _, _ := node.Leader()
	c.setPosition(Position{Index: o.From, Leader: leader})
	return o.From, nil
}

// newestIndex returns the index of a linearizable read. The read index of the log is not enough:
// after a restore, the state has a higher index until the log is fast-forwarded.
func (s *Service) newestIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ReadTimeout)
	defer cancel()
	v, info, err := s.node.View(ctx, raftstore.ReadOptions{})
	if err != nil {
		return 0, err
	}
	v.Close()
	return info.Index, nil
}

// Next returns the next events in order, or none after timeout. They belong to complete indexes, or
// are a part of one large index. Other watches share their records, which must not be changed.
//
// An error ends the watch. It is ErrClientGone if the context of the request has ended.
func (w *Watch) Next(timeout time.Duration) ([]fsm.Event, error) {
	w.closePast()
	wait, cancel := context.WithTimeout(w.ctx, timeout)
	defer cancel()
	events, err := w.nextVisible(wait)
	switch {
	case err == nil:
		return events, nil
	case w.request.Err() != nil:
		return nil, ErrClientGone
	case w.ctx.Err() != nil:
		return nil, context.Cause(w.ctx)
	case errors.Is(err, context.DeadlineExceeded):
		w.complete = w.sub.Progress()
		return nil, nil
	case ErrorOf(w.request, err).Code == "internal":
		w.c.s.cfg.Logger.Error("watch failed", "request_id", w.c.RequestID, "error", err)
	}
	return nil, err
}

func (w *Watch) nextVisible(ctx context.Context) ([]fsm.Event, error) {
	for {
		events, complete, err := w.sub.Next(ctx)
		if err != nil {
			return nil, err
		}
		if err := w.Recheck(); err != nil {
			return nil, err
		}
		if w.c.s.cfg.ACL {
			events = w.c.visibleEvents(events, acl.Read)
		}
		if len(events) > 0 {
			w.complete = complete
			return events, nil
		}
	}
}

// Complete returns the index up to which Next has returned all events.
func (w *Watch) Complete() uint64 { return w.complete }

// Recheck returns an error if the token no longer allows the watch. A surface calls it while it
// sends many events to a slow client.
func (w *Watch) Recheck() error { return w.c.recheck() }

// Previous returns an event with the record that an event of Next has replaced or deleted. ok is
// false if there was none, or if the history no longer has it.
func (w *Watch) Previous(e *fsm.Event) (before fsm.Event, ok bool) {
	if w.past == nil || w.past.Index() != e.Index-1 {
		w.closePast()
		v, err := w.c.s.node.ViewAt(e.Index - 1)
		if err != nil {
			return before, false
		}
		w.past = v
	}
	before = fsm.Event{Key: e.Key, Name: e.Name, ID: e.ID}
	var err error
	if e.Name == "" {
		before.Record, err = w.past.KV(e.Key)
		return before, err == nil
	}
	before.Service, err = w.past.Instance(e.Name, e.ID)
	return before, err == nil && before.Service != nil
}

func (w *Watch) closePast() {
	if w.past != nil {
		w.past.Close()
		w.past = nil
	}
}

// Close ends the watch.
func (w *Watch) Close() {
	w.closePast()
	w.sub.Close()
	w.end()
	w.c.s.watches.Add(-1)
}
