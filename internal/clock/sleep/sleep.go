// Package sleep waits for a time or for the end of a context.
package sleep

import (
	"context"
	"time"
)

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
