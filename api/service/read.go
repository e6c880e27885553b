package service

import (
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// ReadOptions selects the state that a read returns. The zero value is a linearizable read.
type ReadOptions struct {
	// Stale accepts this node's state if it is not older than MaxStale; 0 = any age.
	Stale    bool
	MaxStale time.Duration
	// At is an index of the history; 0 = the newest.
	At uint64
	// Wait, if not 0, makes a blocking read: it first waits that long for a change after index
	// After.
	Wait  time.Duration
	After uint64
	// namesOnly is set if the response has only names of services, which need a lower level.
	namesOnly bool
	// values is the number of keys that the request names. One needs no turn, so it never waits
	// behind lists. Several need one, also for a write.
	values int
}

// level returns the level that the services in the response need.
func (o *ReadOptions) level() acl.Level {
	if o.namesOnly {
		return acl.List
	}
	return acl.Read
}

// Read opens a view that has only the data which the caller may read, and sets the caller's
// position. A blocking read first waits for a change that matches a filter; changed is false if
// there was none. The scans of the view end with ctx. The caller must close the view.
func (s *Service) Read(ctx context.Context, c *Caller, o ReadOptions, filters ...fsm.Filter) (v View, changed bool, err error) {
	all, changed, err := s.read(ctx, c, o, filters)
	if err != nil {
		return nil, false, err
	}
	switch {
	case o.values > 1:
		err = c.origin.TakeTurn()
	case o.values == 0 || o.Wait > 0: // one change wakes thousands of blocking reads
		err = c.takeTurnUnlessWrite()
	}
	if err != nil {
		all.Close()
		return nil, false, err
	}
	return &requestView{s.filter(all, &c.access), ctx}, changed, nil
}

// takeTurnUnlessWrite takes no turn for a write, which reads little and must not wait for lists.
func (c *Caller) takeTurnUnlessWrite() error {
	if c.action.Writes {
		return nil
	}
	return c.origin.TakeTurn()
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

// filter returns the part of a view that a request may read.
func (s *Service) filter(all View, a *access) View {
	if !s.cfg.ACL {
		return all
	}
	return &filteredView{all: all, access: a}
}

// read is Read without the filter for permissions.
func (s *Service) read(ctx context.Context, c *Caller, o ReadOptions, filters []fsm.Filter) (v StateView, changed bool, err error) {
	c.origin.EndTurn()
	changed = true
	if o.Wait > 0 {
		await := func(ctx context.Context) error { return c.waitVisible(ctx, filters, o.After) }
		changed, err = c.wait(ctx, o.Wait, await)
		if err != nil {
			return nil, false, err
		}
	}
	opts := raftstore.ReadOptions{At: o.At, Timing: &c.timing}
	if o.Stale {
		opts.Consistency, opts.MaxStale = raftstore.Stale, o.MaxStale
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ReadTimeout)
	v, info, err := s.node.View(ctx, opts)
	cancel()
	if err != nil {
		return nil, false, err
	}
	err = c.recheck()
	if err == nil && o.At != 0 {
		c.now, err = v.Time()
	}
	if err != nil {
		v.Close()
		return nil, false, err
	}
	c.nowKnown, c.source.allowed = o.At != 0, c.who.Permissions
	c.setPosition(Position{Index: v.Index(), Leader: info.Leader, Stale: o.Stale, Staleness: info.Staleness})
	return v, changed, nil
}

// wait runs the wait of a blocking read, and ends it after limit. await returns nil after a change.
// If the changes since the index are unknown, wait also reports a change.
func (c *Caller) wait(ctx context.Context, limit time.Duration, await func(context.Context) error) (changed bool, err error) {
	if err := c.s.node.Readable(); err != nil {
		return false, err
	}
	if !c.readsOwnState() {
		defer func() { c.waitsForChange = false }() // the response needs no leader
		if err := c.beginWait(ctx); err != nil {
			return false, err
		}
	}
	return c.block(ctx, limit, func(ctx context.Context) error {
		if err := await(ctx); !changesUnknown(err) {
			return err
		}
		return nil
	})
}

// changesUnknown reports whether a wait has ended because this node lacks the history, or had no
// time to search it. After the response "unchanged" the client would repeat the request with the
// same index, and get the same result.
func changesUnknown(err error) bool {
	return errors.Is(err, mvcc.ErrCompacted) || errors.Is(err, fsm.ErrReset) || errors.Is(err, fsm.ErrGap) ||
		errors.Is(err, fsm.ErrUnsearched)
}

// block counts the request as waiting while await runs, and reports whether await has returned nil.
// The context of await ends after limit, which is no error. It derives from longContext.
func (c *Caller) block(parent context.Context, limit time.Duration, await func(context.Context) error) (done bool, err error) {
	leave, err := c.origin.EnterWaiting()
	if err != nil {
		return false, err
	}
	defer leave()
	c.origin.ExtendDeadlines(limit)
	ctx, cancel := c.longContext(parent)
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop() // less memory than another context
	err = await(ctx)
	switch {
	case err == nil:
		return true, nil
	case Ended(ctx) != nil:
		return false, Ended(ctx)
	case parent.Err() != nil:
		return false, ErrClientGone
	case errors.Is(err, context.Canceled): // by the timer
		return false, nil
	}
	return false, err
}

// Pause holds a blocking read whose response does not depend on the state, for d at most. It needs
// no permission.
func (s *Service) Pause(ctx context.Context, c *Caller, d time.Duration) error {
	c.required = Open
	_, err := c.block(ctx, d, func(ctx context.Context) error {
		<-ctx.Done()
		return context.Canceled
	})
	return err
}

// Reached reports whether the cluster has reached an index. If this node has not, it waits up to a
// second for the leader's response.
func (s *Service) Reached(ctx context.Context, index uint64) (bool, error) {
	if index <= s.node.Published() {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	newest, err := s.node.ReadIndex(ctx)
	return err == nil && newest >= index, err
}
