package request

import (
	"context"
	"time"

	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// baseJobTimeout bounds a job on a small state, such as a backup.
	baseJobTimeout = time.Hour
	// RestoreTimeout bounds a restore, whose size is unknown when it begins. Each of its steps ends
	// much earlier if it makes no progress.
	RestoreTimeout = 7 * 24 * time.Hour
)

// JobTimeout returns the time limit of a request that may read or write the whole state.
func (b *Backend) JobTimeout() time.Duration { return baseJobTimeout + b.node.ScanTime() }

// TakeSlot counts the request as a job until leave is called.
func TakeSlot(c *Caller, j admission.Job) (leave func(), err error) {
	if c.gate.Draining() {
		return nil, apierror.ErrDraining
	}
	return c.ticket.BeginJob(j)
}

// BeginJob is TakeSlot with a context of LongContextFor.
func BeginJob(
	ctx context.Context, c *Caller, j admission.Job, timeout time.Duration,
) (_ context.Context, end func(), err error) {
	leave, err := TakeSlot(c, j)
	if err != nil {
		return nil, nil, err
	}
	ctx, done := LongContextFor(ctx, c, timeout)
	return ctx, func() { done(); leave() }, nil
}

// LongContextFor is LongContext for a request that may take up to timeout. It also extends the
// deadlines of the connection.
func LongContextFor(ctx context.Context, c *Caller, timeout time.Duration) (context.Context, context.CancelFunc) {
	c.ticket.ExtendDeadlines(timeout)
	ctx, done := LongContext(ctx, c)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, func() { cancel(); done(nil) }
}
