package acl

import (
	"math"
	"sync/atomic"
	"time"
)

// Deadline is a time on this node's monotonic clock that can only become earlier. A nil or zero
// Deadline never passes. One goroutine may call Limit while others read.
type Deadline struct {
	at atomic.Pointer[time.Time]
	// wall is the last argument of LimitByWall.
	wall atomic.Pointer[time.Time]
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

func (d *Deadline) left() time.Duration {
	if d == nil || d.at.Load() == nil {
		return math.MaxInt64
	}
	return time.Until(*d.at.Load())
}

// Left returns for how long this node still accepts a token that expires, at a cluster time in
// nanoseconds; 0 = it has expired.
func (t *Token) Left(now int64) time.Duration {
	left := min(time.Duration(t.Expires-now), t.LocalDeadline.left())
	return max(left, 0)
}
