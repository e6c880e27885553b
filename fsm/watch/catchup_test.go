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
func waitingForMemory(t *testing.T) (*Hub, *Subscription, *fair.Reservation) {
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
	all := &fair.Reservation{Size: maxPagesBytes}
	require.NoError(t, h.pages.Take(t.Context(), all))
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
		h, sub, all := waitingForMemory(t)
		h.pages.Shrink(all, maxPagesBytes-pageBytes)
		synctest.Wait()
		// too little is left for a new read
		require.NoError(t, h.pages.Take(t.Context(), &fair.Reservation{Size: pageBytes / 2}))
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
			h.pages.Release(all)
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
		h.pages.Release(all)
		_, err := nextWithKeepalive(sub)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		h.Resume(1)
		_, err = nextWithKeepalive(sub)
		require.ErrorIs(t, err, ErrGap)
	})
}

func TestStalledConsumersAreEvicted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h, first, all := waitingForMemory(t)
		first.Close()
		flooder := fair.Tenant{Group: "flooder"}
		h.pages.Release(all)
		require.NoError(t, h.pages.Take(t.Context(), &fair.Reservation{
			Tenant: flooder,
			Size:   maxPagesBytes - pageBytes,
		}))
		stalled := make(chan struct{}, 10)
		for range cap(stalled) { // the first one keeps its page, and the others wait
			sub, err := h.Subscribe(Filter{}, 0)
			require.NoError(t, err)
			defer sub.Close()
			sub.OnStall(func() { stalled <- struct{}{} })
			go func() { _, _, _ = sub.Next(fair.NewContext(t.Context(), flooder)) }()
		}
		time.Sleep(2 * stallTime)
		require.Empty(t, stalled, "no other tenant needs the memory")

		sub, err := h.Subscribe(Filter{}, 0)
		require.NoError(t, err)
		defer sub.Close()
		_, err = nextWithKeepalive(sub)
		require.NoError(t, err)
		require.Len(t, stalled, 1)
	})
}
