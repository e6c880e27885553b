package acl

import (
	"math"
	"sync/atomic"
	"time"
)

// Deadline is a time on this node's monotonic clock that can only become earlier. A nil or zero
// Deadline never passes. One goroutine may call Limit while others read.
type Deadline struct{ at atomic.Pointer[time.Time] }

// Limit moves the deadline to at, unless it is earlier already.
func (d *Deadline) Limit(at time.Time) {
	current := d.at.Load()
	if current == nil || at.Before(*current) {
		d.at.Store(new(at))
	}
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
