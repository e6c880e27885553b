package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/acl"
)

// watches is what the watches of a node share.
type watches struct {
	open   atomic.Int64
	held   *heldEvents
	pieces *sharedPieces
}

// watchRequest has the parameters of GET /watch.
type watchRequest struct {
	filter fsm.Filter
	prev   bool
	from   uint64
	known  bool // from was given
}

// watch handles GET /watch.
func (c *call) watch() error {
	wr, err := c.takeWatch()
	if err != nil {
		return err
	}
	leave, err := c.enterWaiting()
	if err != nil {
		return err
	}
	defer leave()
	c.s.watches.open.Add(1)
	defer c.s.watches.open.Add(-1)
	if err := c.watchStart(wr); err != nil {
		return err
	}
	sub, err := c.s.node.Subscribe(wr.filter, wr.from)
	if err != nil {
		return err
	}
	defer sub.Close()
	ctx, cancel := c.waitContext()
	defer cancel()
	s := &eventStream{c: c, rc: http.NewResponseController(c.w), prev: wr.prev, complete: wr.from}
	s.run(ctx, sub)
	return nil
}

// takeWatch reads the parameters. Last-Event-ID takes precedence over from, because a browser reconnects
// with the original URL.
func (c *call) takeWatch() (*watchRequest, error) {
	wr := new(watchRequest)
	var err error
	if wr.filter, err = c.takeFilter(); err != nil {
		return nil, err
	}
	if wr.prev, err = c.query.flag("prev"); err != nil {
		return nil, err
	}
	if wr.from, wr.known, err = c.query.number("from"); err != nil {
		return nil, err
	}
	if err := c.query.done(); err != nil {
		return nil, err
	}
	if id := c.r.Header.Get("Last-Event-ID"); id != "" {
		if wr.from, err = strconv.ParseUint(id, 10, 64); err != nil {
			return nil, badRequest("Last-Event-ID must be an index")
		}
		wr.known = true
	}
	return wr, nil
}

// takeFilter reads the parameters that say what to watch.
func (c *call) takeFilter() (f fsm.Filter, err error) {
	key, byKey := c.query.text("key")
	prefix, byPrefix := c.query.text("prefix")
	service, byService := c.query.text("service")
	services, err := c.query.flag("services")
	if err != nil {
		return f, err
	}
	given := 0
	for _, by := range []bool{byKey, byPrefix, byService, services} {
		if by {
			given++
		}
	}
	if given != 1 {
		return f, badRequest("exactly one of the parameters key, prefix, service and services is required")
	}
	switch {
	case byKey:
		f.Key = []byte(key)
		return f, cmp.Or(checkKey("parameter key", f.Key), c.require(onNamed(acl.Keys, acl.Read).to(f.Key)))
	case byPrefix:
		f.Prefix = []byte(prefix)
		return f, cmp.Or(checkKeyLen("parameter prefix", len(prefix)), c.require(onEach(acl.Read, acl.Keys).to(f.Prefix)))
	case byService:
		f.Service = service
		return f, cmp.Or(checkName("parameter service", service), c.require(onNamed(acl.Services, acl.Read).to([]byte(service))))
	}
	f.Services = true
	return f, c.require(onEach(acl.Read, acl.Services))
}

// watchStart sets the index after which the watch starts: by default one at or above every acknowledged
// write. An index from the client may be ahead of this node, but not of the cluster.
func (c *call) watchStart(wr *watchRequest) error {
	if !wr.known || wr.from > c.s.node.Published() {
		ctx, cancel := context.WithTimeout(c.r.Context(), c.s.cfg.ReadTimeout)
		now, err := c.s.node.ReadIndex(ctx)
		cancel()
		switch {
		case err != nil:
			return err
		case !wr.known:
			wr.from = now
		case wr.from > now:
			f := badRequest("index %d is newer than the newest, %d", wr.from, now)
			f.numbers = []number{{"newest_index", now}}
			return f
		}
	}
	leader, _, _ := c.s.node.Leader()
	c.describe(wr.from, leader)
	return nil
}

// eventStream writes Server-Sent Events (https://html.spec.whatwg.org/#server-sent-events).
type eventStream struct {
	c    *call
	rc   *http.ResponseController
	prev bool
	// complete is the index up to which the client has all events, sent the last one that it was sent.
	complete, sent uint64
	past           View // at index pastAt, for previous values
	pastAt         uint64
}

// run sends events until the client disconnects or reads too slowly, the server drains, or the history
// no longer reaches back. In the last two cases the last event has the reason.
func (s *eventStream) run(ctx context.Context, sub Subscription) {
	c := s.c
	c.patient(0)
	c.w.Header()["Cache-Control"] = noCache
	c.w.Header()["X-Accel-Buffering"] = []string{"no"}
	c.begin(http.StatusOK, contentEvents)
	s.progress("watching")
	for s.flush() == nil {
		wait, cancel := context.WithTimeout(ctx, c.s.cfg.Keepalive)
		events, complete, err := s.next(wait, sub)
		cancel()
		switch {
		case err == nil:
			s.complete = complete
			if s.events(events) != nil {
				return
			}
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
			c.s.watches.held.trim() // this watch may be waiting for memory to read the history
			s.complete = sub.Progress()
			s.progress("alive")
		case c.r.Context().Err() != nil:
			return
		case ctx.Err() != nil:
			s.end(context.Cause(ctx))
			return
		default:
			s.end(err)
			return
		}
	}
}

// next returns the next events that the token allows.
func (s *eventStream) next(ctx context.Context, sub Subscription) ([]fsm.Event, uint64, error) {
	for {
		events, complete, err := sub.Next(ctx)
		if err == nil {
			err = s.c.renewed()
		}
		if err != nil || !s.c.s.cfg.ACL {
			return events, complete, err
		}
		if events = s.c.allowedEvents(events, acl.Read); len(events) > 0 {
			return events, complete, nil
		}
	}
}

// progress sends a comment and, if it has changed, the index to resume from. An id without data sets
// Last-Event-ID without an event.
func (s *eventStream) progress(comment string) {
	out := append(s.c.out, ": "...)
	out = append(append(out, comment...), '\n')
	if s.complete != s.sent {
		out = append(strconv.AppendUint(append(out, "id: "...), s.complete, 10), '\n')
		s.sent = s.complete
	}
	s.c.out = append(out, '\n')
}

// partly sets the id back while an index is not complete, so that a client that resumes there gets the
// rest of it.
func (s *eventStream) partly() {
	s.c.out = append(strconv.AppendUint(append(s.c.out, "id: "...), s.complete, 10), "\n\n"...)
	s.sent = s.complete
}

// events writes the events of complete indexes, or a part of a large one.
func (s *eventStream) events(events []fsm.Event) error {
	defer s.forget()
	defer s.c.s.watches.held.hold(s.c, events)()
	s.c.nowKnown = false
	for i := range events {
		if err := s.event(&events[i]); err != nil {
			return err
		}
		if events[i].Index > s.complete {
			s.partly()
		}
		if len(s.c.out) >= chunk {
			if err := s.c.writeOut(); err != nil {
				return err
			}
			if err := s.c.renewed(); err != nil { // a slow client may take long for these events
				s.end(err)
				return err
			}
		}
	}
	return nil
}

// put appends the new record of an event: a key or an instance.
func (s *eventStream) put(e *fsm.Event) error {
	if isService(e) {
		s.c.appendServiceEvent(e.Service)
		return nil
	}
	return s.c.entryWith(s.c.sharedText, e.Key, e.Record, s.c.writeOut)
}

func (s *eventStream) event(e *fsm.Event) error {
	c := s.c
	c.out = strconv.AppendUint(append(c.out, "id: "...), e.Index, 10)
	s.sent = e.Index
	if !e.Deleted {
		c.out = append(c.out, "\nevent: put\ndata: "...)
		if err := s.put(e); err != nil {
			return err
		}
		c.out = append(c.out, "\n\n"...)
		return nil
	}
	c.out = append(c.out, "\nevent: delete\ndata: {"...)
	if isService(e) {
		c.out = appendString(c.out, `"name":`, e.Name)
		c.out = appendString(c.out, `,"id":`, e.ID)
	} else {
		c.out = appendKey(c.out, e.Key)
	}
	c.out = appendUint(c.out, `,"index":`, e.Index)
	c.out = appendUint(c.out, `,"modify_index":`, e.Index)
	if s.prev {
		if err := s.previous(e); err != nil {
			return err
		}
	}
	c.out = append(c.out, "}\n\n"...)
	return nil
}

// previous appends the record before a deletion, if the history still has it.
func (s *eventStream) previous(e *fsm.Event) error {
	c := s.c
	c.out = append(c.out, `,"prev":`...)
	if v := s.before(e.Index); v != nil {
		if !isService(e) {
			if kv, err := v.KV(e.Key); err == nil {
				return c.entry(e.Key, kv, c.writeOut)
			}
		} else if old := serviceAt(v, e.Name, e.ID); old != nil {
			c.appendServiceEvent(old)
			return nil
		}
	}
	c.out = append(c.out, "null"...)
	return nil
}

// before returns the state before an index, nil if the history no longer has it. It stays open for
// further events of the same index.
func (s *eventStream) before(index uint64) View {
	if s.past == nil || s.pastAt != index-1 {
		s.forget()
		v, err := s.c.s.node.ViewAt(index - 1)
		if err != nil {
			return nil
		}
		s.past, s.pastAt = v, index-1
	}
	return s.past
}

func (s *eventStream) forget() {
	if s.past != nil {
		s.past.Close()
		s.past = nil
	}
}

// flush sends the buffer and releases a large one, because most watches are idle most of the time.
func (s *eventStream) flush() error {
	if len(s.c.out) > 0 {
		if err := s.c.writeOut(); err != nil {
			return err
		}
	}
	if cap(s.c.out) > 1024 {
		s.c.out = nil
	}
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.c.s.cfg.SendTimeout))
	return s.rc.Flush()
}

// end sends the reason why the stream ends.
func (s *eventStream) end(err error) {
	f := s.c.failure(err)
	if f.status == http.StatusInternalServerError {
		s.c.s.log.Error("watch failed", "request_id", s.c.id[0], "error", err)
	}
	s.c.out = f.appendJSON(append(s.c.out, "event: error\ndata: "...))
	s.c.out = append(s.c.out, "\n\n"...)
	_ = s.flush()
}
