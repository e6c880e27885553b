package wire_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

// sameTime has 2020-03-01T13:30:00Z as programs print it and people type it.
var sameTime = []string{
	"2020-03-01T13:30:00Z", "2020-03-01t13:30:00z", " 2020-03-01T15:30:00+02:00\r\n", "2020-03-01T15:30+02:00",
	"2020-03-01T15:30:00+0200", "2020-03-01 15:30:00 +0200", "2020-03-01 15:30:00+02:00", "2020-03-01 15:30:00+02",
	"2020-03-01T19:00:00,000000000+05:30", "2020-03-01 10:00 -03:30", "2020-03-01 13:30 UTC",
	"2020-03-01 14:30:00 +0100 CET", "Sun, 01 Mar 2020 15:30:00 +0200", "Sun, 1 Mar 2020 13:30:00 GMT",
	"Sun Mar 1 15:30:00 2020 +0200", "Sun Mar  1 13:30:00 UTC 2020", "Sun Mar  1 16:30:00 +03 2020",
	"Sun Mar  1 01:30:00 PM UTC 2020", "Sun 01 Mar 2020 01:30:00 PM UTC", "Sun  1 Mar 13:30:00 UTC 2020",
}

func TestParseTime(t *testing.T) {
	for _, text := range sameTime {
		got, err := wire.ParseTime(text)
		require.NoError(t, err, text)
		require.Equal(t, time.Date(2020, 3, 1, 13, 30, 0, 0, time.UTC), got, text)
	}
	for cause, texts := range map[string][]string{
		"a time of day and a zone": {
			"2020-03-01", "2020-03-01 09:30", "2020-03-01T09:30:00.5", "Sun Mar 1 15:30:00 2020",
			"Sun 01 Mar 2020 01:30:00 PM",
		},
		"can mean several zones": {
			"2020-03-01 09:30:00 CST", "Sun Mar  1 09:30:00 IST 2020", "2020-03-01 09:30 AMT",
		},
		"must be a time": {
			"", "09:30Z", "2020-02-30T09:30:00Z", "03/01/2020 09:30 UTC", "2020-03-01 09:30 GMT+2",
			"2020-03-01 09:30 UTC +02", "2020-03-01 09:30 0200", "2020-03-01 09:30 PM UTC", "2020-03-01 09:30 +99",
			"0001-01-01T00:00:00Z", "9999-12-31T23:00:00-02:00",
		},
	} {
		for _, text := range texts {
			_, err := wire.ParseTime(text)
			require.ErrorContains(t, err, cause, text)
		}
	}
}

func randomTime(r *rand.Rand) time.Time { return time.Unix(0, r.Int64()).UTC() }

func TestAPrintedTimeIsReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 3))
	for range 1000 {
		at := randomTime(r)
		local := at.In(time.FixedZone("ANY", (r.IntN(105)-48)*15*60))
		for text, precision := range map[string]time.Duration{
			wire.FormatTime(local):            time.Microsecond,
			at.Format(wire.ConsoleTimeLayout): time.Second,
			at.Format(time.UnixDate):          time.Second,
			local.Format(time.RFC3339Nano):    time.Nanosecond,
			local.Format(time.RFC1123Z):       time.Second,
			local.Format(time.RubyDate):       time.Second,
			local.String():                    time.Nanosecond,
		} {
			got, err := wire.ParseTime(text)
			require.NoError(t, err, text)
			require.Equal(t, at.Truncate(precision), got, text)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, text := range sameTime {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := wire.ParseTime(text)
		require.Equal(t, err != nil, got.IsZero())
		want, failed := time.Parse(time.RFC3339, text)
		if year := want.UTC().Year(); failed == nil && year > 1 && year <= 9999 {
			require.Equal(t, want.UTC(), got)
		}
		again, _ := wire.ParseTime(got.Format(time.RFC3339Nano))
		require.Equal(t, got, again)
	})
}

func TestFormatTimeHasTheLayout(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	times := []time.Time{{}, time.Unix(0, 999), time.Unix(1, 1000), time.Unix(-1, 999_999_999), time.Unix(1<<40, 0)}
	for range 1000 {
		times = append(times, time.Unix(r.Int64N(1<<33), r.Int64N(1e9)>>r.IntN(30)).In(time.FixedZone("", 5400)))
	}
	for _, at := range times {
		want := at.UTC().Format(wire.TimeLayout)
		require.Equal(t, want, wire.FormatTime(at))
		require.Equal(t, "at "+want, string(wire.AppendTime([]byte("at "), at)))
	}
}
