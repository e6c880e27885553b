package main

import (
	"bytes"
	"context"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// The memory limit also respects ulimit -d.
func TestTheHeapIsLimited(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	var data syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_DATA, &data))
	less := data
	less.Cur = min(data.Cur, 5<<30)
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &less))
	defer func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &data)) }()
	limitHeap(hclog.NewNullLogger())
	require.LessOrEqual(t, debug.SetMemoryLimit(-1), int64(4<<30))
}

func TestTheHeapLeavesRoomForTheIndexes(t *testing.T) {
	const total = 8 << 30
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for indexes, want := range map[int64]int64{0: total, 1 << 30: 7 << 30, total: total / 4} {
		log := new(testkit.Log)
		leaveRoomForIndexes(ended, hclog.New(&hclog.LoggerOptions{Output: log}), total, func() int64 { return indexes })
		require.Equal(t, want, debug.SetMemoryLimit(-1))
		require.Equal(t, indexes == total, len(log.Lines("over half of the memory limit")) == 1)
	}
}

func TestAQuietProcessReleasesMemory(t *testing.T) {
	count := func(name string) uint64 {
		sample := []metrics.Sample{{Name: name}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	const automatic, forced = "/gc/cycles/automatic:gc-cycles", "/gc/cycles/forced:gc-cycles"
	for count(automatic) == 0 {
		_ = bytes.Repeat([]byte{1}, 1<<20)
	}
	before := count(forced)
	go releaseWhenQuiet(t.Context(), time.Millisecond)
	testkit.Until(t, "a collection that releases memory", func() bool { return count(forced) > before })
}
