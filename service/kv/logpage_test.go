package kv

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
)

func TestANameSelectsItsUnverifiedForm(t *testing.T) {
	const stated = "alice" + wire.UnverifiedSuffix
	p := newLogPage(LogOptions{Author: "alice"}, time.Time{}, nil)
	for author, want := range map[string]bool{"alice": true, stated: true, "alice2": false, "": false} {
		require.Equal(t, want, p.selectsAuthor(author), author)
	}
}

func TestTheNoiseOfOthersKeepsNoQuietChangeOffAPage(t *testing.T) {
	page := newLogPage(LogOptions{Author: "alice", HideNoise: true, PerIndex: KeysPerChange}, time.Time{}, nil)
	scan := func(o history.LogOptions, visit logVisitor) (history.LogResult, error) {
		if o.Noise == nil { // there is too much noise to read
			return history.LogResult{PausedAt: 900}, nil
		}
		require.EqualValues(t, 900, o.After.Index)
		visit(history.LogEntry{LogPosition: history.LogPosition{Index: 7, Key: []byte("a")}, Author: "alice"})
		return history.LogResult{}, nil
	}
	result, err := page.fill(history.LogOptions{}, scan)
	require.NoError(t, err)
	require.Zero(t, result.PausedAt)
	require.Len(t, page.entries, 1)
}

func TestARowSaysIfTheSearchHasEndedAmongItsParts(t *testing.T) {
	for pausedAt, want := range map[uint64]bool{0: false, 10: false, 20: true} {
		page := newLogPage(LogOptions{PerIndex: 1}, time.Time{}, nil)
		for _, index := range []uint64{30, 20} {
			page.add(history.LogEntry{Index: index, Key: []byte("a"), Change: 10})
		}
		page.markUncounted(pausedAt)
		require.Len(t, page.entries, 1)
		require.Equal(t, want, page.entries[0].Uncounted, pausedAt)
	}
}

func TestASearchAmongPartsPausesOnlyAfterAKeyAndBeforeAPart(t *testing.T) {
	for withKeys, want := range map[uint64]uint64{30: 30, 20: 20, 10: 0} {
		synctest.Test(t, func(t *testing.T) {
			slow := func(o history.LogOptions, visit logVisitor) (history.LogResult, error) {
				time.Sleep(2 * time.Second)
				if index := o.Since + 1; index <= withKeys {
					visit(history.LogEntry{Index: index, Key: []byte("a"), Change: 10})
				}
				return history.LogResult{}, nil
			}
			page := newLogPage(LogOptions{}, time.Time{}, nil)
			scan := withinParts([]uint64{10, 20, 30}, slow)
			result, err := page.fill(history.LogOptions{PauseAfter: time.Second}, scan)
			require.NoError(t, err)
			require.Equal(t, want, result.PausedAt)
			require.Len(t, page.entries, 1)
		})
	}
}
