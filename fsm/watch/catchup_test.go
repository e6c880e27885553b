package watch

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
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
		all.Shrink(maxPagesBytes*4/5 - 2*history.PageMemory)
		synctest.Wait()
		require.True(t, all.TryAdd(fair.System, history.PageMemory*3/2)) // too little is left for a new read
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

// Each index changes one key of every program, so each block has changes for most of them. The
// history is about twice as large as its cache. Decoding a block allocates, so the allocated
// bytes show how often that happens.
func TestWatchesThatResumeTogetherShareTheDecoding(t *testing.T) {
	testkit.Long(t)
	const programs, indexes = 100, 1000
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	require.NoError(t, err)
	defer db.Close()
	value, err := keys.EncodeRecord(&record.KV{Value: make([]byte, 200)})
	require.NoError(t, err)
	keyOf := func(program int) []byte { return fmt.Appendf(nil, "app/%03d/key", program) }
	for index := uint64(1); index <= indexes; index++ {
		u := db.NewUpdate(index)
		for program := range programs {
			u.At(index).Set(keys.KVKey(keyOf(program)), value)
		}
		_, err = u.Commit(index)
		require.NoError(t, err)
	}
	require.NoError(t, db.History().Wait(t.Context(), indexes))
	h := NewHub(db, 0)

	// allocated resumes watches, each of which gets perIndex events for every index.
	allocated := func(watches, perIndex int, watch func(int) (Filter, uint64)) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var all sync.WaitGroup
		for i := range watches {
			filter, from := watch(i)
			sub, err := h.Subscribe(filter, from)
			require.NoError(t, err)
			all.Go(func() {
				defer sub.Close()
				for n, complete := 0, from; complete < indexes; {
					events, upTo, err := sub.Next(t.Context())
					if !assert.NoError(t, err) {
						return
					}
					for _, e := range events {
						if want := from + 1 + uint64(n/perIndex); e.Index != want {
							t.Errorf("watch %d got index %d, want %d", i, e.Index, want)
							return
						}
						n++
					}
					complete = upTo
					assert.GreaterOrEqual(t, n, int(complete-from)*perIndex)
				}
			})
		}
		all.Wait()
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	once := allocated(1, programs, func(int) (Filter, uint64) { return Filter{}, 0 })
	for name, watch := range map[string]func(int) (Filter, uint64){
		"keys":     func(i int) (Filter, uint64) { return Filter{Key: keyOf(i)}, 0 },
		"prefixes": func(i int) (Filter, uint64) { return Filter{Prefix: keyOf(i)[:8]}, 0 },
		"spread":   func(i int) (Filter, uint64) { return Filter{Key: keyOf(i)}, uint64(i * 37 % programs * 9) },
	} {
		together := allocated(programs, 1, watch)
		t.Logf("%s: %d bytes, and %d for one watch of all keys", name, together, once)
		require.Less(t, together, 3*once, name)
	}
	require.Zero(t, h.pages.Used())
}
