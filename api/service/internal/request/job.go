package request

import (
	"context"
	"time"

	"github.com/neogan74/konsul/api/service/apierror"
)

// Job is a kind of request that can take up to an hour. Each kind has a few slots.
type Job int

// The kinds of jobs.
const (
	BackupJob    Job = iota // a backup or a download
	RestoreJob              // a restore
	TransferJob             // an export, an import or a rollback
	RecordingJob            // a CPU profile or a trace
	ProfileJob              // any other profile
)

// JobTimeout bounds one job, such as a backup or a restore.
const JobTimeout = time.Hour

// TakeSlot counts the request as a job until leave is called.
func TakeSlot(c *Caller, j Job) (leave func(), err error) {
	if c.backend.Draining() {
		return nil, apierror.ErrDraining
	}
	return c.origin.TakeSlot(j)
}

// BeginJob is takeSlot with a context of longContext that ends after JobTimeout.
func BeginJob(ctx context.Context, c *Caller, j Job) (_ context.Context, end func(), err error) {
	leave, err := TakeSlot(c, j)
	if err != nil {
		return nil, nil, err
	}
	c.origin.ExtendDeadlines(JobTimeout)
	ctx, done := LongContext(ctx, c)
	ctx, cancel := context.WithTimeout(ctx, JobTimeout)
	return ctx, func() { cancel(); done(); leave() }, nil
}
