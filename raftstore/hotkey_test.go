package raftstore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A compaction has all versions of a key in memory, so their size must have a bound.
func TestTheVersionsOfOneKeyAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const versions = 10 // of the value below, in the bound
		value := strings.Repeat("v", 4000)
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			cfg.History.KeyMemory = versions * int64(len(value))
		}).Leader()
		db := n.Store.DB()

		// Many keys with the same bytes are not hot.
		for i := range 3 * versions {
			n.MustPut(strings.Repeat("k", i+1), value)
		}
		require.Less(t, db.NeededWatermark(), db.Published()-versions)

		// A steady writer is not refused, and Badger keeps between half of the bound and all.
		for i := range 3 * versions {
			last := n.MustPut("hot", value)
			time.Sleep(time.Second)
			if i > 2*versions {
				require.InDelta(t, versions*3/4, last-db.Watermark(), versions/2)
			}
		}

		history, err := db.History().Report()
		require.NoError(t, err)
		require.Zero(t, history.Oldest, "a hot key does not shorten the history")

		// An open view prevents that. Then only the hot key is refused.
		view, err := db.View()
		require.NoError(t, err)
		for range versions + 1 {
			_, err = n.Put("hot", value)
			if err != nil {
				break
			}
			time.Sleep(time.Second)
		}
		for i := 0; err == nil && i < versions/2; i++ {
			_, err = n.Put("hot", value)
		}
		require.ErrorIs(t, err, raftstore.ErrOverloaded)
		n.MustPut("other", value)

		view.Close()
		time.Sleep(2 * time.Second)
		n.MustPut("hot", value)
	})
}
