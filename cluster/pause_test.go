package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffPausesBetweenHalfOfItsBoundAndTheBound(t *testing.T) {
	for range 100 {
		b := newBackoff(20*time.Millisecond, 250*time.Millisecond)
		for _, ms := range []time.Duration{20, 40, 80, 160, 250, 250} {
			bound, got := ms*time.Millisecond, b.NextBackOff()
			require.GreaterOrEqual(t, got, bound/2)
			require.LessOrEqual(t, got, bound)
		}
	}
}
