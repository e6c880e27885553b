package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash/maphash"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

const (
	// maxSharedBody bounds one shared response, and maxSharedBytes all of them, in bytes. A
	// response above either is streamed by each of its queries.
	maxSharedBody  = 16 << 20
	maxSharedBytes = 64 << 20
	// sharedFor is how long further queries get a shared response. It also bounds the error of the
	// remaining TTLs in it.
	sharedFor = time.Second
	// maxSharedQueries bounds the number of distinct queries whose last response is known.
	maxSharedQueries = 1 << 14
)

// ErrTooLargeToShare ends Query.Encode.
var ErrTooLargeToShare = errors.New("the response is too large to share")

// sharedResponses has the last response to each distinct blocking query. One change of a service
// wakes all of its queries at once. The first one encodes the response, and the others wait for it.
type sharedResponses struct {
	// workers has a reservation for each shared response that is being encoded. Without this bound,
	// thousands of runnable goroutines would delay Raft's heartbeats.
	workers *fair.Pool
	seed    maphash.Seed
	bytes   atomic.Int64 // of all bodies that are in use

	mu      sync.Mutex
	queries map[queryKey]*sharedQuery
}

type queryKey struct {
	request [sha256.Size]byte
	level   acl.Level
	allowed acl.Sum
}

type sharedQuery struct {
	// lock has a token while a goroutine uses last. A waiter can give up, unlike with a mutex.
	lock chan struct{}
	last response
}

// state identifies a state of the registry, without keeping it in memory.
type state struct {
	// history is State.Replaced, which differs after a restore. Indexes of different histories
	// are not comparable.
	history <-chan struct{}
	// index is that of the view, and version that of a query's scope.
	index   uint64
	version registry.Version
}

func stateOf(v *View, version registry.Version) state {
	return state{v.state.Replaced(), v.Index(), version}
}

// includes reports whether a response in s has all changes that one in other has.
func (s state) includes(other state) bool {
	return s.history == other.history && (s.version == other.version || s.index >= other.index)
}

// response describes the response to a query in one state. It is zero if there is none yet.
type response struct {
	state
	fingerprint fingerprint
	took        time.Duration
	// body is nil if the response is streamed, if no query needed it, and after sharedFor.
	body *sharedBody
	// streamed is set after an error, and if the body is too large to keep.
	streamed bool
}

// fingerprint is a hash of a response or of its error; 0 = unknown.
type fingerprint uint64

// sharedBody is an encoded response. It counts for maxSharedBytes until its last user releases it.
type sharedBody struct {
	bytes []byte
	users atomic.Int32
}

func (s *sharedResponses) init() {
	s.workers = fair.NewPool(int64(runtime.GOMAXPROCS(0)))
	s.seed = maphash.MakeSeed()
	s.queries = map[queryKey]*sharedQuery{}
}

func take(ctx context.Context, tokens chan struct{}) error {
	select {
	case tokens <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *sharedResponses) query(q *Query, allowed *acl.Permissions) *sharedQuery {
	request := q.Key + "\x00" + q.Scope.Service + "\x00" + q.Scope.Node + "\x00" + q.Scope.NodeID
	key := queryKey{sha256.Sum256([]byte(request)), q.level(), allowed.Sum()}
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.queries[key]; known != nil {
		return known
	}
	if len(s.queries) == maxSharedQueries {
		for random := range s.queries {
			delete(s.queries, random)
			break
		}
	}
	s.queries[key] = &sharedQuery{lock: make(chan struct{}, 1)}
	return s.queries[key]
}

// get returns the response to a query in a state or in a later one. With withBody the caller must
// release the body. Otherwise the body is nil.
//
// A new response is encoded from the view that newest opens, so that it serves all queries which
// wait meanwhile. While a scope changes often, each of them has begun in another state.
func (s *sharedResponses) get(
	ctx context.Context, q *Query, allowed *acl.Permissions, at state, withBody bool, newest func() (*View, error),
) (response, error) {
	shared := s.query(q, allowed)
	if err := take(ctx, shared.lock); err != nil {
		return response{}, err
	}
	defer func() { <-shared.lock }()
	last := &shared.last
	lacksBody := withBody && last.body == nil && !last.streamed
	if !last.includes(at) || lacksBody {
		next, err := s.encode(ctx, q, withBody, newest)
		if err != nil {
			return response{}, err
		}
		s.release(last.body)
		*last = next
		if next.body != nil {
			time.AfterFunc(sharedFor, func() { s.expire(shared, next.body) })
		}
	}
	out := *last
	if !withBody {
		out.body = nil
	} else if out.body != nil {
		out.body.users.Add(1)
	}
	return out, nil
}

// encodeBuffers has the buffers that responses grow in. Growing a new one each time would leave
// several times the size of the response as garbage.
var encodeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// encode returns a new response. Its body has one user. Without withBody it has a body only after a
// change, because a query that begins to wait needs only the fingerprint.
func (s *sharedResponses) encode(
	ctx context.Context, q *Query, withBody bool, newest func() (*View, error),
) (response, error) {
	worker := &fair.Reservation{Tenant: q.tenant}
	if err := s.workers.Wait(ctx, worker); err != nil {
		return response{}, err
	}
	defer s.workers.Release(worker)
	v, err := newest()
	if err != nil {
		return response{}, err
	}
	defer v.Close()
	begin := time.Now()
	buffer := encodeBuffers.Get().(*[]byte)
	defer encodeBuffers.Put(buffer)
	body, err := q.Encode((*buffer)[:0], v, maxSharedBody)
	*buffer = body
	out := response{state: stateOf(v, v.version(q.Scope)), took: time.Since(begin), streamed: true}
	switch {
	case ctx.Err() != nil:
		return out, ctx.Err() // an error of Encode may be that of this request only
	case errors.Is(err, ErrTooLargeToShare):
	case err != nil:
		out.fingerprint = fingerprint(maphash.String(s.seed, err.Error()))
	default:
		out.fingerprint = fingerprint(maphash.Bytes(s.seed, body))
		if !withBody && out.version.Index <= q.After {
			out.streamed = false
			break
		}
		total := s.bytes.Add(int64(len(body)))
		if total > maxSharedBytes {
			s.bytes.Add(-int64(len(body)))
			break
		}
		out.streamed = false
		out.body = &sharedBody{bytes: slices.Clone(body)}
		out.body.users.Store(1)
	}
	return out, nil
}

// Crowded reports whether a further response may be refused because of the bodies in use.
func (s *sharedResponses) Crowded() bool { return s.bytes.Load() > maxSharedBytes-maxSharedBody }

// expire stops sharing a body, unless a newer one has replaced it.
func (s *sharedResponses) expire(shared *sharedQuery, body *sharedBody) {
	shared.lock <- struct{}{}
	defer func() { <-shared.lock }()
	if shared.last.body == body {
		shared.last.body = nil
		s.release(body)
	}
}

// release ends one use of a body, which may be nil.
func (s *sharedResponses) release(body *sharedBody) {
	if body != nil && body.users.Add(-1) == 0 {
		s.bytes.Add(-int64(len(body.bytes)))
		body.bytes = nil // the timer of expire still refers to body
	}
}
