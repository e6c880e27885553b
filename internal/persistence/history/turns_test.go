package history

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTurnsAlternateBetweenTheLowestIndexAndTheTenants(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s turns
		require.NoError(t, s.take(t.Context(), 1))
		var order []uint64
		wait := func(ctx context.Context, tenant string, index uint64) {
			go func() {
				if s.take(fair.NewContext(ctx, fair.Tenant{Group: tenant}), index) == nil {
					order = append(order, index)
					s.release(1)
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
		s.release(1)
		synctest.Wait()
		require.Equal(t, []uint64{70, 20, 99, 30, 60, 40, 50}, order)
		require.Nil(t, s.current)
	})
}
