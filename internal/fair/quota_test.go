package fair

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// fill takes single units until the tenant is refused, and returns their number.
func fill(q *Quota, t Tenant) int64 {
	claim := &Claim{Quota: q}
	for claim.TryAdd(t, 1) {
	}
	return claim.Size()
}

func TestEachGreedyTenantLeavesAFifth(t *testing.T) {
	q := NewQuota(12_500)
	require.EqualValues(t, 10_000, fill(q, alice))
	require.EqualValues(t, 2000, fill(q, bob))
	require.EqualValues(t, 400, fill(q, carol))
	require.Zero(t, fill(q, alice))
}

func TestAGroupWithManyMembersLeavesAReserve(t *testing.T) {
	q := NewQuota(12_500)
	require.EqualValues(t, 10_000, fill(q, Tenant{Member: "first"}))
	require.EqualValues(t, 1500, fill(q, Tenant{Member: "second"}), "a member leaves a reserve to the next one")
	for i := range 10_000 {
		fill(q, Tenant{Member: strconv.Itoa(i)})
	}
	require.InDelta(t, 12_500*16/17, q.Used(), 1)
	require.Greater(t, fill(q, alice), int64(500))
}

func TestAFleetMayUseMoreThanOneClient(t *testing.T) {
	q := NewQuota(12_500)
	for i := range 11_000 {
		require.True(t, (&Claim{Quota: q}).TryAdd(Tenant{"fleet", strconv.Itoa(i)}, 1))
	}
}

func TestAFirstClaimOfAnySizeLeavesAReserve(t *testing.T) {
	q := NewQuota(1000)
	huge := func(t Tenant) bool { return (&Claim{Quota: q}).TryAdd(t, 5000) }
	require.True(t, huge(alice))
	require.False(t, huge(alice))
	require.True(t, huge(bob))
	require.False(t, huge(carol), "the claims that exceed the capacity must be few")
	require.EqualValues(t, 32, fill(q, carol))
}

// The members of a group take large claims in a random order, until none of them gets another.
// Whatever the order was, one more member gets a claim of a seventh of that size.
func TestLargeClaimsLeaveRoomForASmallOne(t *testing.T) {
	const capacity, large = 64 << 20, 1536 << 10
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		members := 1 + random.IntN(100)
		q := NewQuota(capacity)
		for range 1000 {
			member := Tenant{"release", strconv.Itoa(random.IntN(members))}
			(&Claim{Quota: q}).TryAdd(member, large+random.Int64N(large/2))
		}
		added := (&Claim{Quota: q}).TryAdd(Tenant{"release", "sound"}, large/7)
		require.True(t, added, "seed %d: %d members hold %d of %d", seed, members, q.Used(), capacity)
	}
}

func TestAWaitDelaysOnlyItsOwnTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQuota(100)
		held, ofBob := &Claim{Quota: q}, &Claim{Quota: q}
		require.True(t, held.TryAdd(alice, 70))
		require.True(t, ofBob.TryAdd(bob, 1))
		wait := func(ctx context.Context, t Tenant, size int64) chan error {
			done := make(chan error, 1)
			go func() { done <- (&Claim{Quota: q}).Add(ctx, t, size) }()
			synctest.Wait()
			return done
		}
		ctx, cancel := context.WithCancel(t.Context())
		large, small := wait(ctx, alice, 500), wait(t.Context(), alice, 1)
		require.Empty(t, small, "the calls of a tenant keep their order")
		require.False(t, held.TryAdd(alice, 1))
		require.True(t, ofBob.TryAdd(bob, 1))

		next := wait(t.Context(), bob, 40)
		held.Shrink(10)
		require.NoError(t, <-next)
		cancel()
		require.ErrorIs(t, <-large, context.Canceled)
		require.NoError(t, <-small)
		require.EqualValues(t, 10+2+40+1, q.Used())
		require.Empty(t, q.waiting)
	})
}

func TestAllWaitingTenantsAreServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQuota(1)
		first := &Claim{Quota: q}
		require.True(t, first.TryAdd(alice, 1))
		for i := range 10 * maxMisses {
			go func() {
				claim := &Claim{Quota: q}
				_ = claim.Add(context.Background(), Tenant{Group: strconv.Itoa(i)}, 1)
				claim.Release()
			}()
		}
		synctest.Wait()
		first.Release()
		synctest.Wait()
		require.Empty(t, q.waiting)
	})
}
