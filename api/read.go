package api

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
)

// readRequest has the parameters that all reads share.
type readRequest struct {
	opts raftstore.ReadOptions
	// blocking: answer when something that matches has changed after index after, or when wait is over.
	blocking bool
	after    uint64
	wait     time.Duration
	// names: the answer has only names of services, for which a token needs less.
	names bool
	// unchanged: the wait ended without a change.
	unchanged bool
}

// readRequest reads the parameters that all reads share.
func (c *call) readRequest() (rr readRequest, err error) {
	if c.query.n == 0 {
		return rr, nil
	}
	if err := c.takeConsistency(&rr.opts); err != nil {
		return rr, err
	}
	at, past, err := c.query.number("at")
	if err != nil {
		return rr, err
	}
	if past && at == 0 {
		return rr, badRequest("parameter at must be an index, from 1 on")
	}
	rr.opts.At = at
	if rr.after, rr.blocking, err = c.query.number("index"); err != nil {
		return rr, err
	}
	wait, waits, err := c.query.duration("wait")
	switch {
	case err != nil:
		return rr, err
	case waits && !rr.blocking:
		return rr, badRequest("parameter wait is only for reads with index")
	case past && rr.blocking:
		return rr, badRequest("parameters at and index exclude each other: the past does not change")
	case !waits:
		wait = defaultWait
	}
	rr.wait = min(wait, maxWait)
	return rr, nil
}

func (c *call) takeConsistency(o *raftstore.ReadOptions) error {
	level, _ := c.query.text("consistency")
	switch level {
	case "", "linearizable":
	case "stale":
		o.Consistency = raftstore.Stale
	default:
		return badRequest("parameter consistency must be linearizable or stale")
	}
	bound, given, err := c.query.duration("max_stale")
	if err != nil {
		return err
	}
	if given && o.Consistency != raftstore.Stale {
		return badRequest("parameter max_stale is only for consistency=stale")
	}
	if given && bound == 0 {
		bound = 1 // raftstore takes 0 for no bound
	}
	o.MaxStale = bound
	return nil
}

// view opens the version to answer from and sets the headers. For a blocking read it first waits for a
// change that matches a filter. The caller closes the view.
func (c *call) view(rr *readRequest, filters ...fsm.Filter) (View, error) {
	if rr.blocking {
		if err := c.waitChange(rr, filters); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.s.cfg.ReadTimeout)
	v, info, err := c.s.node.View(ctx, rr.opts)
	cancel()
	if err != nil {
		return nil, err
	}
	if err := c.renewed(); err != nil {
		v.Close()
		return nil, err
	}
	if rr.opts.At != 0 { // the rest of a TTL at that index, not now
		if c.now, err = v.Time(); err != nil {
			v.Close()
			return nil, err
		}
		c.nowKnown = true
	}
	c.describe(v.Index(), info.Leader)
	if rr.opts.Consistency == raftstore.Stale {
		c.w.Header()["X-Konsul-Staleness-Ms"] = []string{staleness(info.Staleness)}
	}
	if !c.s.cfg.ACL {
		return v, nil
	}
	c.allowed = allowedView{all: v, access: &c.access, services: acl.Read}
	if rr.names {
		c.allowed.services = acl.List
	}
	return &c.allowed, nil
}

// staleness formats d in milliseconds, rounded up because it is an upper bound. The largest number means
// unknown: there was no contact with a leader yet.
func staleness(d time.Duration) string {
	if d < 0 {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	ms := d / time.Millisecond
	if d%time.Millisecond > 0 {
		ms++
	}
	return strconv.FormatInt(int64(ms), 10)
}

// waitChange returns when something newer matches a filter, or when the time is over; the answer is the
// current state in both cases. It also returns at once for an index older than the history, because
// changes since then are unknown.
func (c *call) waitChange(rr *readRequest, filters []fsm.Filter) error {
	leave, err := c.enterWaiting()
	if err != nil {
		return err
	}
	defer leave()
	c.patient(rr.wait)
	ctx, cancel := c.waitContext()
	defer cancel()
	defer time.AfterFunc(rr.wait, cancel).Stop() // less memory than another context
	err = c.waitAllowed(ctx, filters, rr.after)
	switch {
	case err == nil, errors.Is(err, mvcc.ErrCompacted), errors.Is(err, fsm.ErrReset):
		return nil
	case ended(ctx) != nil:
		return ended(ctx)
	case c.r.Context().Err() != nil:
		return errClientGone
	case errors.Is(err, context.Canceled): // by the timer
		rr.unchanged = true
		return nil
	}
	return err
}

// waitContext ends with the client, when the server drains, and when the token does not allow the request
// any more.
func (c *call) waitContext() (context.Context, context.CancelFunc) {
	ctx, cancel := c.clientContext()
	leave := c.s.long.enter(c, cancel)
	return ctx, func() { leave(); cancel(nil) }
}

// clientContext ends with the client, and when the server drains. The caller must cancel it.
func (c *call) clientContext() (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(c.r.Context())
	stop := context.AfterFunc(c.s.stopping, func() { cancel(errDraining) })
	return ctx, func(err error) { stop(); cancel(err) }
}

// ended returns why the node has ended a context of waitContext; nil if it has not.
func ended(ctx context.Context) error {
	if f := (*failure)(nil); errors.As(context.Cause(ctx), &f) {
		return f
	}
	return nil
}

// value reads the key. If there is no memory for a large value, it waits without holding the value:
// thousands of blocking reads may be answered at once, and their clients may read slowly.
func (c *call) value(v View) (*record.KV, error) {
	kv, size, err := c.tryValue(v)
	if kv != nil || err != nil {
		return kv, err
	}
	if err := c.take(size); err != nil {
		return nil, err
	}
	defer c.readTurn()()
	return v.KV(c.key)
}

// tryValue returns only the size of the value if there is no memory for it.
func (c *call) tryValue(v View) (kv *record.KV, size int, err error) {
	defer c.readTurn()()
	if kv, err = v.KV(c.key); err != nil {
		return nil, 0, err
	}
	if size = len(kv.Value); size > usualSize && !c.claim.TryTake(int64(size)) {
		return nil, size, nil
	}
	return kv, size, nil
}

// kvGet handles GET /kv/{key}.
func (c *call) kvGet() error {
	if err := checkKey("key", c.key); err != nil {
		return err
	}
	rr, err := c.readRequest()
	if err != nil {
		return err
	}
	switch history, err := c.query.flag("history"); {
	case err != nil:
		return err
	case history:
		return c.keyHistory(&rr)
	}
	raw, err := c.query.flag("raw")
	if err != nil {
		return err
	}
	if err := c.query.done(); err != nil {
		return err
	}
	v, err := c.view(&rr, fsm.Filter{Key: c.key})
	if err != nil {
		return err
	}
	defer v.Close()
	kv, err := c.value(v)
	if err != nil {
		return err
	}
	if raw {
		return c.send(http.StatusOK, contentBytes, kv.Value)
	}
	c.out = c.out[:0]
	if err := c.entry(c.key, kv, c.pushJSON); err != nil {
		return err
	}
	return c.endJSON()
}
