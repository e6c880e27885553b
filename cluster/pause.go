package cluster

import (
	"context"
	"time"
)

// pauseOr waits for d, or until one of the channels is closed or has a value. Either may be nil. It
// returns an error only if ctx ends.
func pauseOr(ctx context.Context, d time.Duration, early, also <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-early:
	case <-also:
	case <-time.After(d):
	}
	return nil
}
