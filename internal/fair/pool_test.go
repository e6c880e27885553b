package fair

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

var alice, bob, carol = Tenant{Group: "alice"}, Tenant{Group: "bob"}, Tenant{Group: "carol"}

func TestASmallerTenantGetsTheNextRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(2)
		first := &Reservation{Tenant: alice}
		require.NoError(t, p.Take(t.Context(), first))
		require.NoError(t, p.Take(t.Context(), &Reservation{Tenant: alice}))
		ctx, cancel := context.WithCancel(t.Context())
		ofAlice, ofBob := make(chan error), make(chan error)
		go func() { ofAlice <- p.Wait(ctx, &Reservation{Tenant: alice}) }()
		synctest.Wait()
		go func() { ofBob <- p.Take(ctx, &Reservation{Tenant: bob}) }()
		synctest.Wait()
		require.ErrorIs(t, p.Take(ctx, &Reservation{Tenant: bob}), ErrShare, "a waiting reservation counts")

		p.Release(first)
		require.NoError(t, <-ofBob)
		cancel()
		require.ErrorIs(t, <-ofAlice, context.Canceled)
		require.EqualValues(t, 2, p.Used())
		require.Empty(t, p.queue.members)
	})
}

func TestEqualTenantsTakeTurns(t *testing.T) {
	var q Queue[string]
	for _, item := range []string{"ax1", "ax2", "ax3", "ay1", "bx1", "bx2"} {
		q.Push(item, Tenant{item[:1], item[1:2]}, 1)
	}
	var order []string
	for q.Len() > 0 {
		next := q.Next(new(Set[string]))
		q.Served(next)
		order = append(order, next)
	}
	require.Equal(t, []string{"ax1", "bx1", "ay1", "bx2", "ax2", "ax3"}, order)
}
