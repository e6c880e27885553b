package cluster

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// newBackoff returns a backoff whose upper bound doubles from first to limit. Each pause is random,
// between half of the bound and the bound, so that nodes that start together drift apart.
func newBackoff(first, limit time.Duration) backoff.BackOff {
	return &backoff.ExponentialBackOff{
		InitialInterval:     first * 3 / 4,
		MaxInterval:         limit * 3 / 4,
		Multiplier:          2,
		RandomizationFactor: 1.0 / 3,
	}
}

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
