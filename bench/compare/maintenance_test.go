package compare

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestOptionsOverrideTheDefaultsOfTheLongRow(t *testing.T) {
	cfg, err := parse(nil)
	require.NoError(t, err)
	require.Contains(t, cfg.workloads, "put-long")
	require.Equal(t, cfg, cfg.of(workloads["put"]))
	long := cfg.of(workloads["put-long"])
	require.Equal(t, 40*time.Second, long.duration)
	require.Equal(t, 1, long.repetitions)
	require.NotEmpty(t, long.konsulSettings)
	require.Equal(t, "b", long.addressesOf(&konsul{addresses: []string{"a", "b"}, leader: "a"}, 0)[0])

	cfg, err = parse([]string{"-duration", "10m", "-repetitions", "3"})
	require.NoError(t, err)
	long = cfg.of(workloads["put-long"])
	require.Equal(t, 10*time.Minute, long.duration)
	require.Equal(t, 3, long.repetitions)
}

func TestTheReportHasThePeakDiskUseOfEachPeriod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg := &config{longDuration: 40 * time.Second}
		end := time.Now().Add(cfg.longDuration)
		disk := samplePeaks(t.Context(), cfg.longDuration, func() int64 { return time.Until(end).Microseconds() })
		var b strings.Builder
		observed := &maintenance{completed{6, 9}, disk, [periods]int64{5e6, 7e6, 6e6}, 1}
		maintenanceTable(&b, cfg, []measurement{{}, {System: "konsul", Maintenance: observed}})
		require.Contains(t, b.String(), "| konsul | 1 | 2.0 | 3.0 | 7 | 40, 36, 32, 28, 24, 20, 16, 12, 8, 4 |")
	})
}
