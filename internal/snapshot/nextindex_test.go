package snapshot_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
)

func TestNextIndex(t *testing.T) {
	const (
		second = 1_000_000 // all times are in microseconds
		hour   = 3600 * second
		year   = 365 * 24 * hour
		today  = 56 * year
	)
	for name, c := range map[string]struct {
		index          uint64
		created, clock int64
		want           uint64 // 0 = the fallback
		err            error
	}{
		"first restore":          {index: 100, created: today - hour, clock: today, want: today},
		"soon after a restore":   {index: today - 2*second, created: today - second, clock: today, want: today},
		"no date":                {index: today - second, clock: today, want: today},
		"small skew":             {index: today - hour, created: today + second, clock: today, want: today},
		"date ahead":             {index: 100, created: today + year, clock: today, want: today},
		"date of an unset clock": {index: today - hour, created: hour, clock: today, want: today},
		"index ahead": {
			index:   today + year,
			created: today - hour,
			clock:   today,
			want:    today + year + hour,
		},
		"index at the bound": {
			index:   1<<52 + today - hour,
			created: today - hour,
			clock:   today,
			want:    1<<52 + today,
		},
		"index and date ahead":    {index: today + year, created: today + year + hour, clock: today},
		"index ahead, no date":    {index: today + year, clock: today},
		"skew above the distance": {index: today - second, created: today + hour, clock: today},
		"clock unset":             {index: today - hour, created: today, clock: second},
		"clock unset, no date":    {index: 100, clock: second},
		"clock far ahead":         {index: 100, created: today, clock: 200 * year, err: snapshot.ErrClock},
		"index near 2^53":         {index: 1<<53 - 10, created: today, clock: today, err: snapshot.ErrCorrupt},
		"index that overflows":    {index: math.MaxUint64, created: today, clock: today, err: snapshot.ErrCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			h, warned := snapshot.Header{Index: c.index, CreatedAt: c.created * 1000}, false
			warn := func(string, ...any) { warned = true }
			got, err := snapshot.NextIndex(h, time.UnixMicro(c.clock), warn)
			require.ErrorIs(t, err, c.err)
			if err != nil {
				return
			}
			require.Equal(t, c.want == 0, warned)
			if c.want == 0 {
				require.GreaterOrEqual(t, got, c.index+1<<36)
			} else {
				require.Equal(t, c.want, got)
			}
			again, err := snapshot.NextIndex(h, time.UnixMicro(c.clock+second), warn)
			require.NoError(t, err)
			require.Equal(t, got+second, again, "the same file a second later")
		})
	}
}
