package compare

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWorkAfterTheLoadCountsUntilTheClusterIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		used := awaitQuiet(t.Context(), func() []time.Duration {
			compacting := min(time.Since(begin), 2*time.Second)
			idle := time.Since(begin) / 100
			return []time.Duration{compacting, idle}
		})
		require.Equal(t, []time.Duration{2 * time.Second, 20 * time.Millisecond}, used)
	})
}
