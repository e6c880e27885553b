package history

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTenantsTakeTurnsToReadTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := openTest(t, Options{})
		put(t, e, 1, "kv:a", "v")
		last := &fair.Reservation{}
		require.NoError(t, e.logScans.Take(t.Context(), &fair.Reservation{Size: maxLogScans - 1}))
		require.NoError(t, e.logScans.Take(t.Context(), last))
		var readers sync.WaitGroup
		var order []string
		for _, group := range []string{"flooder", "flooder", "flooder", "other"} {
			v := e.reader(e.Published())
			readers.Go(func() {
				o := LogOptions{Allowed: func([]byte) (bool, []byte) {
					order = append(order, group)
					return false, nil
				}}
				if _, err := v.Log(fair.NewContext(t.Context(), fair.Tenant{Group: group}), o, nil); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		_, _, err := changesPage(t.Context(), e, allKeys, 0, 1, 1)
		require.NoError(t, err, "a watch needs no slot")
		e.logScans.Release(last)
		readers.Wait()
		require.Contains(t, order[:2], "other")
	})
}

func TestALongLogPausesBetweenTwoIndexes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := openTest(t, Options{})
		value, err := keys.EncodeRecord(&record.KV{Value: make([]byte, 100<<10)}) // a block each
		require.NoError(t, err)
		const indexes = 8
		for i := range uint64(indexes) {
			put(t, e, i+1, "kv:a", string(value), "kv:b", string(value))
		}
		o := LogOptions{PauseAfter: time.Second}
		visited, pauses := 0, 0
		for ; ; pauses++ {
			result, err := e.reader(indexes).Log(t.Context(), o, func(entry LogEntry) bool {
				require.EqualValues(t, indexes-visited/2, entry.Index)
				visited++
				time.Sleep(time.Minute)
				return true
			})
			require.NoError(t, err)
			if result.PausedAt == 0 {
				break
			}
			o.After.Index = result.PausedAt
		}
		require.Equal(t, 2*indexes, visited)
		require.Positive(t, pauses)
	})
}
