package request

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALazyTimeoutCountsFromItsCreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		ctx := withLazyTimeout(t.Context(), time.Minute)
		defer ctx.cancel()
		time.Sleep(time.Second)
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		<-child.Done()
		require.Equal(t, time.Minute, time.Since(begin))
		require.ErrorIs(t, ctx.Err(), context.DeadlineExceeded)
	})
}

func TestALazyTimeoutEndsByItsParentAndByCancel(t *testing.T) {
	for _, started := range []bool{false, true} {
		parent, cancelParent := context.WithCancel(t.Context())
		first, second := withLazyTimeout(parent, time.Hour), withLazyTimeout(parent, time.Hour)
		if started {
			require.NoError(t, first.Err())
			require.NoError(t, second.Err())
		}
		first.cancel()
		require.ErrorIs(t, first.Err(), context.Canceled)
		cancelParent()
		require.ErrorIs(t, second.Err(), context.Canceled)
	}
}
