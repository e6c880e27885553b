package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
)

func TestTenantsShareTheBytesOfABatch(t *testing.T) {
	b := backlog{limit: 500, maxLimit: 500}
	large := make([]byte, 512<<10)
	for range 20 {
		b.add(&proposal{data: large, tenant: fair.Tenant{Group: "flooder"}})
	}
	for range 100 {
		b.add(&proposal{data: large[:50], tenant: fair.Tenant{Group: "fleet"}})
	}
	require.Len(t, b.takeBatch(), 100+2)
	require.Len(t, b.takeBatch(), 2)
}

func TestSlowBatchesShrink(t *testing.T) {
	b := backlog{limit: 500, maxLimit: 500}
	for _, step := range []struct {
		size int
		took time.Duration
		want int
	}{
		{500, 10 * batchApplyTime, 50},
		{50, batchApplyTime, 50},
		{50, time.Minute, minBatch},
		{1, time.Millisecond, minBatch}, // says nothing about a full batch
		{minBatch, time.Millisecond, 2 * minBatch},
	} {
		b.applied(step.size, step.took)
		require.Equal(t, step.want, b.limit, step)
	}
}
