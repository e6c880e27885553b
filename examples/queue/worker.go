package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/client"
)

// serve runs jobs until an error occurs. Its session then expires, which releases the current job.
func serve(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	session, err := c.CreateSession(ctx, client.SessionSpec{TTL: *ttl, LockDelay: -1})
	if err != nil {
		return err
	}
	go func() {
		for ctx.Err() == nil {
			time.Sleep(*ttl / 3)
			_ = c.RenewSession(ctx, session.ID) // if the session has ended, the next write fails
		}
	}()
	for state, err := range c.WatchPrefix(ctx, "queue/jobs/") {
		if err != nil {
			return err
		}
		for _, job := range state.Entries {
			if job.Session == "" {
				err = run(ctx, c, job, session.ID)
				break // the job has changed, so a newer state follows
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// run claims a job, does it and removes it. It does nothing if another worker was faster.
func run(ctx context.Context, c *client.Client, job client.Entry, session string) error {
	// Without CAS, Acquire would create a finished job again.
	claim, err := c.Acquire(ctx, job.Key, job.Value, session, client.CAS(job.ModifyIndex))
	if errors.Is(err, client.ErrCASConflict) {
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Println("running", job.Key)
	time.Sleep(*work) // replace this with your work on job.Value

	// The key changes when the worker loses the job. The whole transaction then fails.
	remove := client.OpDelete(job.Key).WithCAS(claim.ModifyIndex)
	_, err = c.Txn().Then(remove, client.OpAdd("queue/done", 1)).Commit(ctx)
	return err
}
