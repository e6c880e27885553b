package request

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
)

// ReadOptions selects the state that a read returns. The zero value is a linearizable read.
type ReadOptions struct {
	// Stale accepts this node's state if it is not older than MaxStale; 0 = any age.
	Stale    bool
	MaxStale time.Duration
	// At is a state of the history; zero = the newest.
	At wire.Point
	// Wait, if not 0, makes a blocking read: it first waits that long for a change after index
	// After.
	Wait  time.Duration
	After uint64
}

// Read opens a view that has only the data which the caller may read, and sets the caller's
// position. A blocking read first waits for a change that matches a filter; changed is false if
// there was none. The scans of the view end with ctx. The caller must close the view.
func (b *Backend) Read(
	ctx context.Context, c *Caller, o ReadOptions, filters ...fsm.Filter,
) (v View, changed bool, err error) {
	all, changed, err := ReadUnfiltered(ctx, b, c, o, filters)
	if err != nil {
		return nil, false, err
	}
	if err := AcquireWorkerUnlessWrite(c); err != nil {
		all.Close()
		return nil, false, err
	}
	return ViewFor(ctx, c, all), changed, nil
}

// ViewFor returns the part of a view that the caller may read. Its scans end with ctx.
func ViewFor(ctx context.Context, c *Caller, all View) View {
	return &requestView{c.gate.Filter(all, c), ctx}
}

// AcquireWorkerUnlessWrite waits for a worker slot if the request is a read. A write reads little,
// and must not wait for lists.
func AcquireWorkerUnlessWrite(c *Caller) error {
	if c.action.Writes {
		return nil
	}
	return c.ticket.AcquireWorker()
}

// requestView is a view whose scans end when the client has left.
type requestView struct {
	View
	ctx context.Context
}

func (v *requestView) Scan(prefix, start []byte, fn func(key, value []byte) error) error {
	return v.View.Scan(prefix, start, untilDone(v.ctx, fn))
}

func (v *requestView) ScanVersions(prefix, start []byte, fn func(key []byte, version uint64) error) error {
	return v.View.ScanVersions(prefix, start, untilDone(v.ctx, fn))
}

func untilDone[T any](ctx context.Context, fn func([]byte, T) error) func([]byte, T) error {
	return func(key []byte, value T) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return fn(key, value)
	}
}

// Filter returns the part of a view that a request may read.
func (g *Gate) Filter(all View, reader Principal) View {
	if !g.cfg.ACL {
		return all
	}
	return &filteredView{all: all, reader: reader}
}

// ReadUnfiltered is Read without the filter for permissions.
func ReadUnfiltered(
	ctx context.Context, b *Backend, c *Caller, o ReadOptions, filters []fsm.Filter,
) (v StateView, changed bool, err error) {
	c.ticket.ReleaseWorker()
	changed = true
	if o.Wait > 0 {
		await := func(ctx context.Context) error { return b.waitVisible(ctx, c, filters, o.After) }
		changed, err = Wait(ctx, b, c, o.Wait, await)
		if err != nil {
			return nil, false, err
		}
	}
	opts := raftstore.ReadOptions{At: o.At.Index, Timing: &c.timing}
	// An index that this node lacks may come from another node, as for the next page of a list.
	// The linearizable read waits for it.
	behind := o.At.Index != 0 && o.At.Index > b.Published()
	if o.Stale && !behind {
		opts.Consistency, opts.MaxStale = raftstore.Stale, o.MaxStale
	}
	opts.Deadline = time.Now().Add(c.gate.cfg.ReadTimeout)
	v, info, err := b.viewAt(ctx, opts, o.At)
	if err != nil {
		return nil, false, err
	}
	err = Recheck(c)
	if err == nil && !o.At.IsZero() {
		c.now, err = v.Time()
	}
	if err != nil {
		v.Close()
		return nil, false, err
	}
	c.nowKnown = !o.At.IsZero()
	RespondWithPermissions(c)
	SetPosition(c, Position{Index: v.Index(), Leader: info.Leader, Stale: o.Stale, Staleness: info.Staleness})
	return v, changed, nil
}

// LinearizableRegistry returns the registry after all acknowledged writes, and sets the caller's
// position. It also has the records that the caller may not read.
func LinearizableRegistry(ctx context.Context, b *Backend, c *Caller) (*registry.State, error) {
	v, _, err := ReadUnfiltered(ctx, b, c, ReadOptions{}, nil)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(ctx, "")
}

// NewestRegistry returns this node's newest registry, unfiltered and without a request to the
// leader.
func NewestRegistry(ctx context.Context, b *Backend) (*registry.State, error) {
	v, err := b.node.Newest()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.State(ctx, "")
}

// viewAt opens the state that opts selects, or the state at p if that is a time.
func (b *Backend) viewAt(
	ctx context.Context, opts raftstore.ReadOptions, p wire.Point,
) (StateView, raftstore.ReadInfo, error) {
	newest, info, err := b.node.View(ctx, opts)
	if err != nil || !p.IsTime() {
		return newest, info, err
	}
	defer newest.Close()
	index, err := Resolve(newest, p)
	if err != nil {
		return nil, info, err
	}
	// Without a later write, this node may lack writes before the time. It catches up if it can.
	if index == newest.Index() && opts.Consistency == raftstore.Stale && b.Leader().Known {
		return b.viewAt(ctx, raftstore.ReadOptions{Deadline: opts.Deadline, Timing: opts.Timing}, p)
	}
	// The first view has already met the consistency of the read.
	v, _, err := b.node.View(ctx, raftstore.ReadOptions{At: index, Consistency: raftstore.Stale})
	return v, info, err
}

// Resolve returns the index that p selects in the history up to v. It returns an index in p without
// checking it. The error is mvcc.CompactedError for a time before the history.
func Resolve(v View, p wire.Point) (uint64, error) {
	if p.IsTime() {
		return v.IndexAt(p.TimeAt(time.Now()))
	}
	return cmp.Or(p.Index, v.Index()), nil
}

// Wait runs the wait of a blocking read, and ends it after limit. await returns nil after a change.
// If the changes since the index are unknown, Wait also reports a change.
func Wait(
	ctx context.Context, b *Backend, c *Caller, limit time.Duration, await func(context.Context) error,
) (changed bool, err error) {
	if err := b.node.Readable(); err != nil {
		return false, err
	}
	if !c.readsOwnState() {
		defer func() { c.waitsForChange = false }() // the response needs no leader
		if err := BeginWait(ctx, b, c); err != nil {
			return false, err
		}
	}
	return Block(ctx, c, limit, func(ctx context.Context) error {
		if err := await(ctx); !ChangesUnknown(err) {
			return err
		}
		return nil
	})
}

// ChangesUnknown reports whether a wait or a watch has ended because this node lacks the history,
// or had no time to search it. The client must then get the present data, because a request with
// the same index would have the same result.
func ChangesUnknown(err error) bool {
	return errors.Is(err, mvcc.ErrCompacted) || errors.Is(err, fsm.ErrReset) || errors.Is(err, fsm.ErrGap) ||
		errors.Is(err, fsm.ErrUnsearched)
}

// Block counts the request as waiting while await runs, and reports whether await has returned nil.
// The context of await ends after limit, which is no error. It derives from LongContext.
func Block(
	parent context.Context, c *Caller, limit time.Duration, await func(context.Context) error,
) (done bool, err error) {
	ctx, cancel := LongContext(parent, c)
	defer cancel(nil)
	leave, err := EnterWaiting(c, cancel)
	if err != nil {
		return false, err
	}
	defer leave()
	c.ticket.ExtendDeadlines(limit)
	timer := time.AfterFunc(limit, func() { cancel(nil) }) // less memory than another context
	defer timer.Stop()
	err = await(ctx)
	switch {
	case err == nil:
		return true, nil
	case apierror.Ended(ctx) != nil:
		return false, apierror.Ended(ctx)
	case parent.Err() != nil:
		return false, apierror.ErrClientGone
	case errors.Is(err, context.Canceled): // by the timer
		return false, nil
	}
	return false, err
}

// Pause holds a blocking read whose response does not depend on the state, for d at most. It needs
// no permission.
func (*Gate) Pause(ctx context.Context, c *Caller, d time.Duration) error {
	c.required = permission.Open
	_, err := Block(ctx, c, d, func(ctx context.Context) error {
		<-ctx.Done()
		return context.Canceled
	})
	return err
}

// Reached reports whether the cluster has reached an index. If this node has not, it waits up to a
// second for the leader's response.
func (b *Backend) Reached(ctx context.Context, index uint64) (bool, error) {
	if index <= b.node.Published() {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	newest, err := b.node.ReadIndex(ctx)
	return err == nil && newest >= index, err
}
