package watch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// waitingForMemory returns a subscription whose read of the history has outlasted a call of Next.
// The test holds all memory for pages. The history has one change, at index 1.
func waitingForMemory(t *testing.T) (*Hub, *Subscription, *fair.Claim) {
	t.Helper()
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	value, err := keys.EncodeRecord(&record.KV{Value: []byte("v")})
	require.NoError(t, err)
	u := db.NewUpdate(1)
	u.At(1).Set(keys.KVKey([]byte("k")), value)
	_, err = u.Commit(1)
	require.NoError(t, err)

	h := NewHub(db, 0)
	all := &fair.Claim{Quota: h.pages}
	require.True(t, all.TryAdd(fair.System, maxPagesBytes*4/5))
	sub, err := h.Subscribe(Filter{}, 0)
	require.NoError(t, err)
	t.Cleanup(sub.Close)
	_, err = nextWithKeepalive(sub)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Zero(t, sub.Progress())
	return h, sub, all
}

func nextWithKeepalive(sub *Subscription) ([]Event, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	events, _, err := sub.Next(ctx)
	return events, err
}

func TestAReadOfTheHistoryOutlastsTheKeepalive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, sub, all := waitingForMemory(t)
		all.Shrink(maxPagesBytes*4/5 - 2*pageBytes)
		synctest.Wait()
		require.True(t, all.TryAdd(fair.System, pageBytes*3/2)) // too little is left for a new read
		events, err := nextWithKeepalive(sub)
		require.NoError(t, err, "the keepalive has cancelled the read")
		require.Len(t, events, 1)
	})
}

func TestCloseEndsAReadOfTheHistory(t *testing.T) {
	for name, completes := range map[string]bool{"waiting": false, "complete": true} {
		bubble.Run(t, name, func(t *testing.T) {
			h, sub, all := waitingForMemory(t)
			if !completes {
				sub.Close()
			}
			all.Release()
			synctest.Wait()
			sub.Close()
			require.Zero(t, h.pages.Used(), "the subscription still holds memory")
		})
	}
}

// A read that overlaps the replacement of the state may have read either state.
func TestAReadOfTheHistoryIsDroppedWhenTheStateIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h, sub, all := waitingForMemory(t)
		h.Suspend()
		all.Release()
		_, err := nextWithKeepalive(sub)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		h.Resume(1)
		_, err = nextWithKeepalive(sub)
		require.ErrorIs(t, err, ErrGap)
	})
}

func TestStalledConsumersLeavePagesForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h, _, _ := waitingForMemory(t)
		sub, err := h.Subscribe(Filter{}, 0)
		require.NoError(t, err)
		defer sub.Close()
		events, _, err := sub.Next(fair.NewContext(t.Context(), fair.Tenant{Group: "other"}))
		require.NoError(t, err)
		require.Len(t, events, 1)
	})
}
