package registry

import (
	"context"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Source has the states that a Reader reads.
type Source interface {
	// Open returns the view that q selects, and sets the caller's position. The view may have only
	// the service of q.Scope.
	Open(ctx context.Context, c *request.Caller, q Query, filters []fsm.Filter) (*View, error)
	// OpenNewest returns the newest view that needs no request to another machine. It does not
	// check whether the token of reader is still valid.
	OpenNewest(ctx context.Context, reader request.Principal) (*View, error)
	// Wait runs await, the wait of a blocking query, for at most limit.
	Wait(ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error) error
}

// Reader runs the queries of a Source. It is safe for concurrent use.
type Reader struct {
	source Source
	shared sharedResponses
}

// NewReader returns a reader. It starts no goroutine.
func NewReader(source Source) *Reader {
	r := &Reader{source: source}
	r.shared.init()
	return r
}

// Query is a read of the registry that may block.
type Query struct {
	request.ReadOptions
	// Scope must include everything that the response depends on.
	Scope registry.Scope
	// Key identifies the request apart from ReadOptions. Queries with the same Key, Scope and
	// permissions must have the same response.
	Key string
	// Encode appends the complete response to dst. It returns ErrTooLargeToShare as soon as that
	// exceeds limit bytes. Other requests send the result, too. Only a blocking query calls Encode.
	Encode func(dst []byte, v *View, limit int) ([]byte, error)

	needs *permission.Permission // nil if that of the route is enough
	// namesOnly is set if the response has only names of services, which need a lower level.
	namesOnly bool
	tenant    fair.Tenant // for whom Encode takes a worker slot
}

// level returns the level that the services in the response need.
func (q *Query) level() acl.Level {
	if q.namesOnly {
		return acl.List
	}
	return acl.Read
}

// Result is the result of a Query. It must be closed.
type Result struct {
	// Index is the index for the next blocking query. It stays the same while the scope does. It
	// may be below Query.After, which can be from another cluster: a client that got its own index
	// back would ignore the response.
	Index uint64
	// Body is the response if it is shared, and must not be modified. Otherwise it is nil, and the
	// frontend streams its response from View.
	Body []byte
	View *View

	shared *sharedResponses
	body   *sharedBody
}

// Query reads the registry and sets the caller's position. A blocking query first waits until its
// response differs from the one at index q.After, and equal blocking queries share one encoding of
// their response. The result omits the services that the caller may not read.
func (r *Reader) Query(ctx context.Context, c *request.Caller, q Query) (*Result, error) {
	q.tenant = c.Tenant()
	if q.needs != nil {
		if err := request.Require(c, *q.needs); err != nil {
			return nil, err
		}
	}
	if q.Wait > 0 {
		if err := r.Await(ctx, c, q); err != nil {
			return nil, err
		}
	}
	immediate := q
	immediate.Wait = 0
	v, err := r.source.Open(ctx, c, immediate, nil)
	if err != nil {
		return nil, err
	}
	v.level = q.level()
	version := v.version(q.Scope)
	res := &Result{Index: version.Index, View: v, shared: &r.shared}
	done := false
	defer func() {
		if !done { // also after a panic of q.Encode
			res.Close()
		}
	}()
	if q.Wait > 0 {
		err = r.share(ctx, c, &q, res, version)
	}
	if err == nil && res.View != nil {
		err = res.View.respondFrom(c)
	}
	if err != nil {
		return nil, err
	}
	done = true
	return res, nil
}

// Await is only the wait of a blocking query. Without q.Encode, every change of the scope ends it.
func (r *Reader) Await(ctx context.Context, c *request.Caller, q Query) error {
	return r.source.Wait(ctx, c, q.Wait, func(ctx context.Context) error { return r.awaitChange(ctx, c, &q) })
}

// share gives res the shared response instead of its view, if there is one.
func (r *Reader) share(ctx context.Context, c *request.Caller, q *Query, res *Result, version registry.Version) error {
	allowed := c.Identity().Permissions
	response, err := r.response(ctx, q, res.View.reader, stateOf(res.View, version), true)
	if err != nil {
		return err
	}
	res.body = response.body
	if res.body == nil {
		return nil
	}
	// The response may come from a later index, at which the token is no longer valid or has other
	// permissions.
	if err := request.Recheck(c); err != nil {
		return err
	}
	if !c.Identity().Equal(allowed) {
		return nil
	}
	res.Body = res.body.bytes
	res.Index = max(res.Index, response.version.Index)
	position, _ := c.Position()
	position.Index = max(position.Index, response.index)
	request.SetPosition(c, position)
	res.View.Close()
	res.View = nil // a slow client must not keep an old state in memory
	request.RespondFromShared(c, &r.shared)
	return nil
}

// awaitChange returns nil when the response to a query has changed after q.After. It reads only
// this node's state. It may also return early, for example if it cannot compare the responses.
func (r *Reader) awaitChange(ctx context.Context, c *request.Caller, q *Query) error {
	var known response // the last one that equals the response at q.After
	for {
		v, err := r.openNewest(ctx, c, q)
		if err != nil {
			return err
		}
		err = request.Recheck(c)
		at := stateOf(v, v.version(q.Scope))
		v.Close()
		if err != nil {
			return err
		}
		now, changed, err := r.compare(ctx, q, c, at, known)
		if changed || err != nil {
			return err
		}
		if now.version.Index > max(q.After, known.version.Index) {
			_ = sleep.For(ctx, min(comparePause*now.took, maxComparePause))
		}
		known = now
		select {
		case <-now.version.Changed:
		case <-at.history:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// compare reports whether the response in a state or in a later one differs from the one at
// q.After, and returns it if it does not. known is its last result.
func (r *Reader) compare(
	ctx context.Context, q *Query, reader request.Principal, at state, known response,
) (now response, changed bool, err error) {
	switch {
	case at.index < q.After: // this node lags behind the one that has returned the index
		return response{state: state{version: at.version}}, false, nil
	case at.version.Index > q.After && known.fingerprint == 0: // there is no old response to compare
		return response{}, true, nil
	case q.Encode == nil, known.history != nil && at.version.Index == known.version.Index:
		// The scope has not changed, so nothing needs to be encoded.
		known.version = at.version
		return known, false, nil
	}
	now, err = r.response(ctx, q, reader, at, false)
	mayDiffer := known.fingerprint == 0 || now.fingerprint != known.fingerprint
	return now, now.version.Index > q.After && mayDiffer, err
}

// openNewest is Source.OpenNewest with the level of a query.
func (r *Reader) openNewest(ctx context.Context, reader request.Principal, q *Query) (*View, error) {
	v, err := r.source.OpenNewest(ctx, reader)
	if err != nil {
		return nil, err
	}
	v.level = q.level()
	return v, nil
}

// response is sharedResponses.get for the permissions of reader.
func (r *Reader) response(
	ctx context.Context, q *Query, reader request.Principal, at state, withBody bool,
) (response, error) {
	newest := func() (*View, error) { return r.openNewest(ctx, reader, q) }
	return r.shared.get(ctx, q, reader.Identity().Permissions, at, withBody, newest)
}

const (
	// comparePause is the pause after a change that left a response the same, as a multiple of the
	// time that its encoding took. It bounds the share of a processor that comparisons take.
	comparePause    = 4
	maxComparePause = 2 * time.Second
)

// Close releases the result. It may be called more than once.
func (res *Result) Close() {
	res.shared.release(res.body)
	if res.View != nil {
		res.View.Close()
	}
	res.Body, res.body, res.View = nil, nil, nil
}
