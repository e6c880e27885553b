package raftstore

import "time"

// coalescer decides whether the proposal queue delays its next batch for the clients that just got
// their responses. Clients that write again after each response would otherwise split into two
// halves that alternate, each paying the costs of a whole batch.
//
// The wait ends when the queue has seven eighths of the previous number of proposals (completed or
// queued). It lasts at most as long as the completed batch took, and never longer than longestWait.
// After a batch for manyClients both limits double, because the nodes first have to send that many
// responses. If the clients do not come back in time, the next 1, 2, 4 ... batches do not wait.
type coalescer struct {
	// target is the queue length that ends the wait; 0 = no wait.
	target int
	// skip is how many more batches go without waiting, missed how many waits in a row timed
	// out.
	skip, missed int
}

const (
	// longestWait replaces the time of a slow batch: one may take seconds when its followers are
	// slow or leadership is lost.
	longestWait = 10 * time.Millisecond
	// manyClients is the size of a batch after which the wait doubles.
	manyClients = 16
	// largeBatch is a batch size at which the costs per batch no longer matter.
	largeBatch = 64
	// maxMissed bounds the batches that do not wait to 2^maxMissed.
	maxMissed = 6
)

// completed is called when a batch of size proposals has completed. took is its duration, and
// waiting the number of queued proposals. It returns how long to wait for more; 0 = not at all.
func (c *coalescer) completed(size, waiting int, took time.Duration) time.Duration {
	c.target = 0
	target := min((7*(size+waiting)+7)/8, largeBatch)
	if target <= 1 || waiting >= target {
		return 0
	}
	if c.skip > 0 {
		c.skip--
		return 0
	}
	c.target = target
	wait := min(took, longestWait)
	if size >= manyClients {
		return 2 * wait
	}
	return wait
}

// enough reports whether a batch of waiting proposals may go.
func (c *coalescer) enough(waiting int) bool { return waiting >= c.target }

// sent is called when a batch goes to raft. inTime is false if the wait timed out.
func (c *coalescer) sent(inTime bool) {
	if c.target == 0 {
		return
	}
	c.target = 0
	if inTime {
		c.missed = 0
		return
	}
	c.skip = 1 << c.missed
	c.missed = min(c.missed+1, maxMissed)
}
