// Package sleep waits for a time or for the end of a context.
package sleep

import (
	"context"
	"time"
)

// failureShare and maxFailurePause determine AfterFailure.
const (
	failureShare    = 20
	maxFailurePause = time.Hour
)

// AfterFailure returns the pause before another attempt at background work that has failed after
// took. Work that keeps failing then takes about a twentieth of the time, however large it is. The
// pause is at least minPause, and otherwise at most an hour.
func AfterFailure(took, minPause time.Duration) time.Duration {
	return max(min(failureShare*took, maxFailurePause), minPause)
}

// For returns nil after d, or the context's error as soon as that ends.
func For(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err() // select would choose at random between the timer and an ended context
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
