package kv

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
)

// foldedPage returns a page of the indexes from newest down to 1, and the index in its cursor.
func foldedPage(newest uint64, describe func(*history.LogEntry)) (*logPage, uint64) {
	p := newLogPage(LogOptions{Limit: 20, PerIndex: KeysPerChange, Fold: true}, time.Time{})
	for index := newest; index > 0; index-- {
		e := history.LogEntry{LogPosition: history.LogPosition{Index: index, Key: []byte("k")}}
		describe(&e)
		more := p.add(e)
		if !more {
			break
		}
	}
	return p, p.finish(0).Index
}

func TestFoldedPagesCountEachChangeOnce(t *testing.T) {
	const total = foldedPerPage + 1000
	describe := func(e *history.LogEntry) {
		e.Key = fmt.Append(nil, "jobs/", e.Index)
		if e.Index == total/2 || e.Index < 50 {
			e.Author = fmt.Sprint("person", e.Index)
		}
	}
	var shown []uint64
	counted := 0
	for next := uint64(total + 1); next > 0; {
		var p *logPage
		p, next = foldedPage(next-1, describe)
		require.Less(t, len(p.busy.series), 20_000)
		for _, e := range p.entries {
			shown = append(shown, e.Index)
			counted += 1 + e.Folded
		}
	}
	require.Equal(t, total, counted)
	require.Equal(t, []uint64{total, total / 2, 998, 49}, shown[:4])
}

func TestOneRareKeyKeepsAChangeVisible(t *testing.T) {
	p := newLogPage(LogOptions{PerIndex: 1, Fold: true}, time.Time{})
	for index := uint64(100); index > 0; index-- {
		p.add(history.LogEntry{LogPosition: history.LogPosition{Index: index, Key: []byte("busy")}})
		if index == 50 {
			p.add(history.LogEntry{LogPosition: history.LogPosition{Index: index, Key: []byte("rare")}})
		}
	}
	p.finish(0)
	require.Len(t, p.entries, 2)
	require.EqualValues(t, 50, p.entries[1].Index)
}

func TestDailyChangesAreNotFolded(t *testing.T) {
	p, _ := foldedPage(100, func(e *history.LogEntry) { e.Time = int64(e.Index) * 24 * time.Hour.Microseconds() })
	require.Zero(t, p.folded)
}

func TestANameSelectsItsUnverifiedForm(t *testing.T) {
	const stated = "alice" + wire.UnverifiedSuffix
	p := newLogPage(LogOptions{Author: "alice"}, time.Time{})
	for author, want := range map[string]bool{"alice": true, stated: true, "alice2": false, "": false} {
		require.Equal(t, want, p.selects(LogEntry{Author: author}), author)
	}
}
