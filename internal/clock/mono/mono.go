// Package mono stores points in time for measuring durations, shared between goroutines. It
// uses only the monotonic clock: a step of the wall clock changes no duration.
package mono

import (
	"math"
	"sync/atomic"
	"time"
)

// start is the reference of all instants; it has a monotonic reading.
var start = time.Now()

// Instant is a point in time of this process, or unset. The zero value is unset. It is safe for
// concurrent use.
type Instant struct {
	ns atomic.Int64 // since start, with the sign bit flipped; 0 = unset
}

// Set stores t, which time.Now or a ticker returned in this process. In a synctest bubble it
// lies before start.
func (i *Instant) Set(t time.Time) { i.ns.Store(int64(t.Sub(start)) ^ math.MinInt64) }

// Clear unsets the instant.
func (i *Instant) Clear() { i.ns.Store(0) }

// Since returns the time since the instant; ok is false if it is unset.
func (i *Instant) Since() (d time.Duration, ok bool) {
	ns := i.ns.Load()
	if ns == 0 {
		return 0, false
	}
	return time.Since(start) - time.Duration(ns^math.MinInt64), true
}

// Longer reports whether more than d has passed since the instant; false if it is unset.
func (i *Instant) Longer(d time.Duration) bool {
	since, ok := i.Since()
	return ok && since > d
}
