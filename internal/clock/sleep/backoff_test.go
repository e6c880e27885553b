package sleep

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	b := Backoff{First: 20 * time.Millisecond, Limit: 250 * time.Millisecond}
	for range 2 {
		for n, ms := range []time.Duration{20, 40, 80, 160, 250, 250} {
			require.Equal(t, ms*time.Millisecond, b.Next())
			require.Equal(t, ms*time.Millisecond, b.At(n))
		}
		b.Reset()
	}
	require.Equal(t, b.First, b.At(-1))
	for n := 4; n < 100; n++ {
		require.Equal(t, b.Limit, b.At(n), "pause %d", n)
	}
}

func TestBackoffPausesBetweenHalfOfItsBoundAndTheBound(t *testing.T) {
	for range 100 {
		b := Backoff{First: 20 * time.Millisecond, Limit: 250 * time.Millisecond, Jitter: true}
		for n, ms := range []time.Duration{20, 40, 80, 160, 250, 250} {
			bound := ms * time.Millisecond
			for _, got := range []time.Duration{b.Next(), b.At(n)} {
				require.GreaterOrEqual(t, got, bound/2)
				require.LessOrEqual(t, got, bound)
			}
		}
	}
}
