package wire_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

const day = 24 * time.Hour

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "1m30s": 90 * time.Second, " 30s\r\n": 30 * time.Second,
		"7d": 7 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "0.1d": 144 * time.Minute,
		"106751d23h47m16.854775807s": math.MaxInt64,
	} {
		got, err := wire.ParseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for cause, texts := range map[string][]string{
		"with a unit":     {"30", "1.5", " 30 "},
		"not be negative": {"-1s", "-1d"},
		"below 292 years": {"106752d", "106751d23h47m16.854775808s", "9999999999999999999d", "2562048h"},
		"such as":         {"", "d", ".d", "1d0", "1d12", "1d-1h", "1d1d", "1h1d", "1ds", "7days", "1w", "1h 30m"},
	} {
		for _, text := range texts {
			_, err := wire.ParseDuration(text)
			require.ErrorContains(t, err, cause, text)
		}
	}
}

// The parameter ttl is on the path of a put.
func TestAUsualDurationNeedsNoAllocation(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(10, func() { wire.ParseDuration("1m30s") }))
}

// randomDuration returns durations of all magnitudes.
func randomDuration(r *rand.Rand) time.Duration { return time.Duration(r.Int64() >> r.IntN(63)) }

func TestAPrintedDurationIsReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		d := randomDuration(r)
		sent, err := wire.Duration(d).MarshalText()
		require.NoError(t, err)
		require.Equal(t, d.String(), string(sent), "earlier versions read only Go's format")
		for _, text := range []string{string(sent), fmt.Sprintf("%dd%v", d/day, d%day)} {
			got, err := wire.ParseDuration(text)
			require.NoError(t, err, text)
			require.Equal(t, d, got, text)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	for _, text := range []string{"1m30s", "1.5d", "106751d23h", "-1s", "30"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := wire.ParseDuration(text)
		if want, failed := time.ParseDuration(text); failed == nil && want >= 0 {
			require.NoError(t, err)
			require.Equal(t, want, d)
		}
		again, err := wire.ParseDuration(d.String())
		require.NoError(t, err)
		require.Equal(t, d, again)
	})
}

func BenchmarkParseDuration(b *testing.B) {
	for name, parse := range map[string]func(string) (time.Duration, error){
		"wire": wire.ParseDuration, "time": time.ParseDuration,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				parse("30s")
			}
		})
	}
}
