package peer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"
)

var (
	errLate   = &Error{Code: codeLate, Text: "the request arrived after its deadline"}
	errSkewed = errors.New("the clocks of the nodes have drifted apart on this connection")
)

// leftMS returns the time from now to the deadline of ctx, rounded up; 0 = none. It fails if ctx
// has ended. After a pause of the process, the deadline has passed before the timer of ctx fires.
func leftMS(ctx context.Context, now time.Time) (uint32, error) {
	deadline, ok := ctx.Deadline()
	switch {
	case ctx.Err() != nil || !ok:
		return 0, ctx.Err()
	case !now.Before(deadline):
		return 0, context.DeadlineExceeded
	}
	return uint32(min((deadline.Sub(now)-1).Milliseconds()+1, math.MaxUint32)), nil
}

// callerClock finds the requests that a frozen node or the network has held up past their deadline.
//
// Both ends count their monotonic time from the handshake, so they need no common clock. A request
// that is made at 60 s and read at 80 s is 20 s late.
type callerClock struct {
	opened time.Time
	// made is the caller's time in the last frameClock; 0 if it has sent none.
	made time.Duration
	// ahead is the most by which the caller's clock has been ahead of this one.
	ahead time.Duration
}

// late reports whether the request that was just read has used up its time on the way.
func (c *callerClock) late(leftMS uint32) bool {
	if c.made == 0 {
		return false
	}
	lead := c.made - time.Since(c.opened)
	c.ahead = max(c.ahead, lead)
	return leftMS > 0 && c.ahead-lead > time.Duration(leftMS)*time.Millisecond
}

// refusedAsLate returns the error for errLate. If the caller still has time, the request was not
// late: this node's clock has fallen behind, and a new connection starts both counts again.
func (c *clientConn) refusedAsLate(ctx context.Context) error {
	_, err := leftMS(ctx, time.Now())
	if err == nil {
		c.skewed.Store(true)
		err = errSkewed
	}
	return fmt.Errorf("%w: %w", ErrNotSent, err)
}
