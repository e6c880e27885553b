package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func FuzzValuesAndNamesSurviveAForm(f *testing.F) {
	for _, s := range []string{"", "\na", "a\r\nb", "a\r\nb\n", "\r\r\n", "\x00", "\xff", `{"a":1}`, `"a"`, "`a`"} {
		f.Add(s)
	}
	textarea := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "\ufffd")
	f.Fuzz(func(t *testing.T, s string) {
		format := formatOf([]byte(s))
		back, err := decode(strings.ToValidUTF8(textarea.Replace(encode([]byte(s), format)), "?"), format)
		require.NoError(t, err)
		require.Equal(t, s, string(back))
		require.Equal(t, s, unquote(quote(s)))
	})
}

func TestChartsCoverFifteenMinutes(t *testing.T) {
	opts := prometheus.HistogramOpts{Buckets: []float64{0.001, 0.01, 0.1, 0.2}}
	writes, reads, fsyncs := prometheus.NewHistogram(opts), prometheus.NewHistogram(opts), prometheus.NewHistogram(opts)
	var s samples
	for i := range int64(400) {
		for range 98 {
			writes.Observe(0.002)
		}
		writes.Observe(0.102)
		writes.Observe(0.102)
		if i == 399-90 || i == 399-45 {
			fsyncs.Observe(5)
		}
		s.add(counters{time.Unix(5*i, 0), totals(writes), totals(reads), totals(fsyncs), uint64(i/150 + 1)})
	}
	charts := s.charts()
	var got []string
	for _, c := range charts {
		require.Equal(t, []string{"−15 min", "−10", "−5", "now"}, c.X)
		text := fmt.Sprint(c.Title, c.Y)
		for _, curve := range c.Curves {
			text += " " + curve.Value
		}
		got = append(got, text)
	}
	require.Equal(t, []string{
		"Writes a second[20 10 0] 20", "Reads a second[1 0.5 0] 0", "Leader changes[2 1 0] 1",
		"Write latency, ms[200 100 0] 150 4", "Read latency, ms[0.1 0.05 0] – –",
		"Fsync of the log, ms[6000 3000 0] – –",
	}, got)
	require.Equal(t, "M50.0,16.7L50.0,16.7M75.0,16.7L75.0,16.7", charts[5].Curves[1].Path, "an idle interval is a gap")
}

func TestAnIncrementIsRestoredWithItsBase(t *testing.T) {
	file := func(path string, since, index uint64) client.Backup {
		return client.Backup{Path: path, BackupInfo: client.BackupInfo{Since: since, Index: index}}
	}
	all := []client.Backup{file("old", 0, 3), file("full", 0, 5), file("a", 5, 7), file("b", 7, 9)}
	require.Equal(t, []string{"full", "a", "b"}, chain(all, "b"))
}
