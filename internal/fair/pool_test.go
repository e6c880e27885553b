package fair

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

var alice, bob, carol = Tenant{Group: "alice"}, Tenant{Group: "bob"}, Tenant{Group: "carol"}

// fill takes reservations that can be revoked until the tenant is refused, and returns their
// number.
func fill(t *testing.T, p *Pool, o Tenant) int {
	t.Helper()
	for n := 0; ; n++ {
		err := p.Take(t.Context(), &Reservation{Tenant: o, Revoke: func() {}})
		if err != nil {
			require.ErrorIs(t, err, ErrShare)
			return n
		}
	}
}

func TestGreedyTenantsEndWithEqualShares(t *testing.T) {
	p := NewPool(120)
	require.Equal(t, 120, fill(t, p, alice), "free capacity is for anyone")
	require.Equal(t, 60, fill(t, p, bob))
	require.Equal(t, 40, fill(t, p, carol))
	require.Zero(t, fill(t, p, alice))
	require.EqualValues(t, 120, p.Used())
}

func TestAGroupGainsNothingFromManyMembers(t *testing.T) {
	p := NewPool(100)
	fill(t, p, alice)
	for i := range 20 {
		require.Positive(t, fill(t, p, Tenant{Member: strconv.Itoa(i)}), "members share the part of their group")
	}
	held, _ := p.held.Held(alice)
	require.EqualValues(t, 50, held)
}

func TestTheNewestReservationsAreRevoked(t *testing.T) {
	p := NewPool(10)
	var revoked []int
	reservations := make([]Reservation, 5)
	for i := range reservations {
		reservations[i] = Reservation{Tenant: alice, Size: 2, Revoke: func() { revoked = append(revoked, i) }}
		require.NoError(t, p.Take(t.Context(), &reservations[i]))
	}
	require.NoError(t, p.Take(t.Context(), &Reservation{Tenant: bob, Size: 3}))
	require.Equal(t, []int{4, 3}, revoked)
	p.Release(&reservations[4])
	require.EqualValues(t, 9, p.Used(), "a revoked reservation is not released twice")
}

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
