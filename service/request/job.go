package request

import (
	"context"
	"time"

	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
)

// JobTimeout bounds one job, such as a backup or a restore.
const JobTimeout = time.Hour

// TakeSlot counts the request as a job until leave is called.
func TakeSlot(c *Caller, j admission.Job) (leave func(), err error) {
	if c.gate.Draining() {
		return nil, apierror.ErrDraining
	}
	return c.ticket.BeginJob(j)
}

// BeginJob is TakeSlot with a context of LongContext that ends after JobTimeout.
func BeginJob(ctx context.Context, c *Caller, j admission.Job) (_ context.Context, end func(), err error) {
	leave, err := TakeSlot(c, j)
	if err != nil {
		return nil, nil, err
	}
	c.ticket.ExtendDeadlines(JobTimeout)
	ctx, done := LongContext(ctx, c)
	ctx, cancel := context.WithTimeout(ctx, JobTimeout)
	return ctx, func() { cancel(); done(nil); leave() }, nil
}
