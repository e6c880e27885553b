package config

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAPrintedDurationIsReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	option := Option{Kind: KindDuration}
	for range 1000 {
		for _, unit := range []time.Duration{1, time.Second, time.Minute, time.Hour, day} {
			d := time.Duration(r.Int64() >> r.IntN(30)).Truncate(unit)
			got, err := option.parse(format(d))
			require.NoError(t, err)
			require.Equal(t, d, got)
		}
	}
	got, err := option.parse("1d12h")
	require.NoError(t, err)
	require.Equal(t, 36*time.Hour, got)
}
