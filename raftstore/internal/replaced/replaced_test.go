package replaced

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore/datadir"
)

func TestASaveThatDidNotFitWaitsForMoreSpace(t *testing.T) {
	var free int64
	k := &Keeper{o: Options{Free: func() int64 { return free }}, shortages: map[uint64]shortage{}}
	full := fmt.Errorf("saving: %w", datadir.ErrDiskFull)
	for i, step := range []struct {
		restore uint64
		free    int64
		err     error
		tries   bool
	}{
		{1, 100, syscall.EIO, true},
		{1, 100, full, true},
		{1, 100, full, false},
		{1, 90, full, false},
		{2, 90, nil, true},
		{1, 110, syscall.ENOSPC, true},
		{1, 105, syscall.ENOSPC, false},
		{1, 120, nil, true},
	} {
		free = step.free
		tried := false
		err := k.ifItMayFit(step.restore, func() error {
			tried = true
			return step.err
		})
		require.Equal(t, step.tries, tried, "step %d", i)
		require.Equal(t, step.err, err, "step %d", i)
	}
}
