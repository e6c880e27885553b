package service

import "context"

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

// takeSlot counts the request as a job until leave is called.
func (c *Caller) takeSlot(j Job) (leave func(), err error) {
	if c.s.Draining() {
		return nil, ErrDraining
	}
	return c.origin.TakeSlot(j)
}

// beginJob is takeSlot with a context of longContext that ends after DataConfig.Timeout.
func (c *Caller) beginJob(ctx context.Context, j Job) (_ context.Context, end func(), err error) {
	leave, err := c.takeSlot(j)
	if err != nil {
		return nil, nil, err
	}
	c.origin.ExtendDeadlines(c.s.cfg.Data.Timeout)
	ctx, done := c.longContext(ctx)
	ctx, cancel := context.WithTimeout(ctx, c.s.cfg.Data.Timeout)
	return ctx, func() { cancel(); done(); leave() }, nil
}
