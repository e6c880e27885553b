package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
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

func TestDiffBeginsAtTheFirstDifference(t *testing.T) {
	same := strings.Repeat("x\n", 1000)
	lines := diff([]byte(same+"a\nb\n"+same), []byte(same+"b\nc\n"+same))
	require.Equal(t, []line{{"same", "x"}, {"del", "a"}, {"same", "b"}, {"ins", "c"}}, lines[3:7])
	require.Less(t, len(lines), 2*diffLines)
	long := strings.Repeat("x", 1000*diffWidth)
	require.Contains(t, diff([]byte(long+"theirs"), []byte(long+"mine")), line{"del", "theirs"})
}

func TestOneTokenCannotEndTheLoginsOfOthers(t *testing.T) {
	var l logins
	l.add("first", "")
	for range maxLogins {
		l.add("greedy", "")
	}
	require.Equal(t, "first", l.all[0].tokenID)
	for i := range maxLogins {
		l.add(fmt.Sprint(i), "")
	}
	require.Len(t, l.all, maxLogins)
}

func TestChartsCoverFifteenMinutes(t *testing.T) {
	var s samples
	for i := range int64(400) {
		s.add(sample{api.Traffic{Writes: 10 * i, Reads: 40 * i, Took: time.Duration(i) * time.Second}, time.Unix(5*i, 0), uint64(i/150 + 1)})
	}
	for i, c := range s.charts() {
		require.Equal(t, []float64{2, 8, 20, 1}[i], c.Value, c.Title)
		require.Equal(t, 15*time.Minute, c.Span)
	}
}

func TestAnIncrementIsRestoredWithItsBase(t *testing.T) {
	file := func(path string, since, index uint64) client.Backup {
		return client.Backup{Path: path, BackupInfo: client.BackupInfo{Since: since, Index: index}}
	}
	all := []client.Backup{file("old", 0, 3), file("full", 0, 5), file("a", 5, 7), file("b", 7, 9)}
	require.Equal(t, []string{"full", "a", "b"}, chain(all, "b"))
}
