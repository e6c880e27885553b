package history

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTurnsAlternateBetweenTheLowestIndexAndTheTenants(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s turns
		releaseFirst, err := s.take(t.Context(), 1)
		require.NoError(t, err)
		var order []uint64
		wait := func(ctx context.Context, tenant string, index uint64) {
			go func() {
				release, err := s.take(fair.NewContext(ctx, fair.Tenant{Group: tenant}), index)
				if err == nil {
					order = append(order, index)
					release(1)
				}
			}()
			synctest.Wait()
		}
		leaving, leave := context.WithCancel(t.Context())
		wait(leaving, "many", 2)
		for _, index := range []uint64{70, 60, 50, 40, 30, 20} {
			wait(t.Context(), "many", index)
		}
		wait(t.Context(), "one", 99)
		leave()
		synctest.Wait()
		releaseFirst(1)
		synctest.Wait()
		require.Equal(t, []uint64{70, 20, 99, 30, 60, 40, 50}, order)
		require.Nil(t, s.current)
	})
}

func TestASlowReadLosesItsTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s turns
		begin := time.Now()
		releaseSlow, err := s.take(t.Context(), 1)
		require.NoError(t, err)
		releaseNext, err := s.take(t.Context(), 2)
		require.NoError(t, err)
		require.Equal(t, maxTurn, time.Since(begin))
		releaseSlow(1)
		require.EqualValues(t, 2, s.current.index, "the late release ends no other turn")
		releaseNext(1)
		require.Nil(t, s.current)
	})
}
