package history

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestOwnersTakeTurnsToReadTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := openTest(t, Options{})
		put(t, e, 1, "kv:a", "v")
		all := &fair.Claim{Size: maxLogScans}
		require.NoError(t, e.logScans.Take(t.Context(), all))
		var readers sync.WaitGroup
		var order []string
		for _, group := range []string{"flooder", "flooder", "flooder", "other"} {
			v := e.reader(e.Published())
			readers.Go(func() {
				o := LogOptions{Limit: 1, Allowed: func([]byte) (bool, []byte) {
					order = append(order, group)
					return false, nil
				}}
				if _, err := v.Log(fair.NewContext(t.Context(), fair.Owner{Group: group}), o); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		_, _, err := changesPage(t.Context(), e, allKeys, 0, 1, 1)
		require.NoError(t, err, "a watch needs no slot")
		e.logScans.Shrink(all, maxLogScans-1)
		readers.Wait()
		require.Contains(t, order[:2], "other")
	})
}

func TestLargeValuesEndAPageOfTheLog(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := openTest(t, Options{})
	value, err := keys.EncodeRecord(&record.KV{Value: make([]byte, keys.MaxValueLen)})
	require.NoError(t, err)
	const fit = maxLogRecords / keys.MaxValueLen
	for i := range uint64(fit + 1) {
		put(t, e, i+1, "kv:k", string(value))
	}
	v := e.reader(e.Published())
	page, err := v.Log(t.Context(), LogOptions{Limit: 2 * fit})
	require.NoError(t, err)
	require.Len(t, page.Entries, fit)
	require.EqualValues(t, 1, page.Following.Index)
}
