package wire_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

func TestParsePoint(t *testing.T) {
	for text, want := range map[string]string{
		"42":                        "42",
		" 42\r\n":                   "42",
		"2d":                        "48h0m0s",
		"1d12h":                     "36h0m0s",
		"10m0s ago":                 "10m0s",
		"5 s ago":                   "5s",
		"5 min ago":                 "5m0s",
		"3 h 0 min ago":             "3h0m0s",
		"9 days ago":                "216h0m0s",
		"2026-03-01T10:30:00+01:00": "2026-03-01T09:30:00Z",
		"2026-03-01 09:30:00 UTC":   "2026-03-01T09:30:00.999999Z",
		"2026-03-01 09:30:00.5 UTC": "2026-03-01T09:30:00.5Z",
		"2026-03-01 09:30:00.0 UTC": "2026-03-01T09:30:00Z",
		"2026-03-01 09:30:00 +0000": "2026-03-01T09:30:00Z",
		"2026-03-01 09:30 UTC":      "2026-03-01T09:30:00Z",
		"2026-03-01 09:30:00":       "",
		"0":                         "",
		"0d":                        "",
		"-1d":                       "",
		"999999d":                   "",
		"5 ago":                     "",
	} {
		p, err := wire.ParsePoint(text)
		if p.String() != want || (err != nil) != (want == "") {
			t.Errorf("ParsePoint(%q) = %q, %v; want %q", text, p, err, want)
		}
	}
}

func TestAPrintedPointIsReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		for _, p := range []wire.Point{
			{Index: max(r.Uint64()>>r.IntN(64), 1)},
			{Ago: max(randomDuration(r), 1)},
			{Time: randomTime(r)},
			{Time: randomTime(r).Truncate(time.Second)},
		} {
			got, err := wire.ParsePoint(p.String())
			require.NoError(t, err, p)
			require.Equal(t, p, got)
		}
		changed := randomTime(r).Truncate(time.Microsecond)
		copied, err := wire.ParsePoint(changed.Format(wire.ConsoleTimeLayout))
		require.NoError(t, err)
		require.WithinRange(t, copied.Time, changed, changed.Truncate(time.Second).Add(time.Second-1))
	}
}

func FuzzParsePoint(f *testing.F) {
	for _, text := range []string{"42", "1d12h", "3 h 5 min ago", "2026-03-01 09:30:00 UTC"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := wire.ParsePoint(text)
		require.Equal(t, err != nil, p.IsZero())
		again, _ := wire.ParsePoint(p.String())
		require.Equal(t, p, again)
	})
}
