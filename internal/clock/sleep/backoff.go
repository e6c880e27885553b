package sleep

import (
	"math/rand/v2"
	"time"
)

// Backoff computes the pauses between attempts, which double from First to Limit. With 20 ms and
// 100 ms they are 20, 40, 80, 100, 100 ms and so on.
type Backoff struct {
	First, Limit time.Duration
	// Jitter shortens each pause by a random part of up to a half, so that callers that have failed
	// together drift apart.
	Jitter bool

	last time.Duration // of Next, without jitter
}

// Next returns the pause after one more failure. Limit may change between calls.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Limit)
	return b.vary(b.last)
}

// Reset makes Next begin with First again.
func (b *Backoff) Reset() { b.last = 0 }

// At returns pause number n, for a caller that counts its failures. Numbers up to 0 mean the first.
func (b *Backoff) At(n int) time.Duration {
	n = max(n, 0)
	if b.First > b.Limit>>n { // First<<n could overflow
		return b.vary(b.Limit)
	}
	return b.vary(b.First << n)
}

func (b *Backoff) vary(d time.Duration) time.Duration {
	if !b.Jitter {
		return d
	}
	return d/2 + rand.N(d/2+1)
}
