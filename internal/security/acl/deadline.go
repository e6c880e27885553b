package acl

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Epochs has the epochs that a node has seen. An epoch is the time on the node's monotonic clock
// that corresponds to cluster time 0, and an outage makes it later.
//
// A token expires on the node by the earliest epoch since the node got the token, as if cluster
// time had not stopped afterwards. That is never early, because cluster time does not run faster
// than real time. The deadlines of all tokens refer to one Epochs, so a new epoch visits no token.
//
// The zero value is empty. One goroutine may call its methods while others read deadlines.
type Epochs struct {
	mu sync.RWMutex
	// earliest ascends in both fields. The first element whose upTo is at least the number of a
	// deadline has the epoch of that deadline.
	earliest []epoch
	// deadlines is the number of the newest deadline.
	deadlines uint64
}

type epoch struct {
	upTo uint64
	at   time.Time
}

// maxEpochs is the size at which Trim does its work. It is above the number of tokens, so that
// each new token pays for at most one visit.
const maxEpochs = 2 * MaxTokens

// Observe limits all present deadlines by an epoch.
func (e *Epochs) Observe(at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.earliest)
	for n > 0 && !e.earliest[n-1].at.Before(at) {
		n--
	}
	e.earliest = e.earliest[:n]
	if n == 0 || e.earliest[n-1].upTo < e.deadlines {
		e.earliest = append(e.earliest, epoch{e.deadlines, at})
	}
}

// Trim bounds the memory of e. s must have all tokens whose deadlines still matter.
func (e *Epochs) Trim(s *State) {
	if len(e.earliest) < maxEpochs {
		return
	}
	for t := range s.Tokens() {
		if at, ok := t.LocalDeadline.time(); ok {
			t.LocalDeadline.Limit(at)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.earliest = nil
}

// NewDeadline returns the deadline for a token that expires at a cluster time. The next calls of
// Observe limit it, and so does previous, which may be nil.
func (e *Epochs) NewDeadline(expires int64, previous *Deadline) *Deadline {
	e.deadlines++
	d := &Deadline{epochs: e, number: e.deadlines, expires: time.Duration(expires)}
	if at, ok := previous.time(); ok {
		d.Limit(at)
		d.wall.Store(previous.wall.Load())
	}
	return d
}

// of returns the earliest epoch since the deadline with a number was made.
func (e *Epochs) of(number uint64) (at time.Time, ok bool) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	i, _ := slices.BinarySearchFunc(e.earliest, number, func(e epoch, n uint64) int { return cmp.Compare(e.upTo, n) })
	if i == len(e.earliest) {
		return time.Time{}, false
	}
	return e.earliest[i].at, true
}

// Deadline is a time on this node's monotonic clock that can only become earlier. A nil Deadline
// never passes. One goroutine may call Limit while others read.
type Deadline struct {
	epochs  *Epochs
	number  uint64
	expires time.Duration // in cluster time

	// at is the earliest argument of Limit, and wall the last one of LimitByWall.
	at, wall atomic.Pointer[time.Time]
}

// Limit moves the deadline to at, unless it is earlier already.
func (d *Deadline) Limit(at time.Time) {
	current := d.at.Load()
	if current == nil || at.Before(*current) {
		d.at.Store(new(at))
	}
}

// LimitByWall is Limit for a time on the wall clock. It reads that clock only now, so a later jump
// does not move the deadline.
func (d *Deadline) LimitByWall(at time.Time) {
	d.wall.Store(new(at))
	d.Limit(time.Now().Add(time.Until(at)))
}

// Wall returns the last argument of LimitByWall, or zero.
func (d *Deadline) Wall() time.Time {
	if d == nil || d.wall.Load() == nil {
		return time.Time{}
	}
	return *d.wall.Load()
}

// time reads the epoch before the limit, because Trim moves the one into the other.
func (d *Deadline) time() (at time.Time, ok bool) {
	if d == nil {
		return time.Time{}, false
	}
	at, ok = d.epochs.of(d.number)
	at = at.Add(d.expires)
	if limit := d.at.Load(); limit != nil && (!ok || limit.Before(at)) {
		return *limit, true
	}
	return at, ok
}

// Left returns for how long this node still accepts a token that expires, at a cluster time in
// nanoseconds; 0 = it has expired.
func (t *Token) Left(now int64) time.Duration {
	local := time.Duration(math.MaxInt64)
	if at, ok := t.LocalDeadline.time(); ok {
		local = time.Until(at)
	}
	return max(min(time.Duration(t.Expires-now), local), 0)
}

// Expired reports whether the token has a deadline that has passed; see Left.
func (t *Token) Expired(now int64) bool { return t.Expires != 0 && t.Left(now) == 0 }
