package fair

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheOldestSlotOfTheLargestTenantIsDisplaced(t *testing.T) {
	s := NewSlots(4)
	var displaced []string
	take := func(t Tenant, name string) *Slot {
		return s.Take(t, 1, func() { displaced = append(displaced, name) })
	}
	ofBob := take(bob, "bob 1")
	oldest := take(alice, "alice 1")
	take(alice, "alice 2")
	require.NotNil(t, take(alice, "alice 3"), "one tenant may take all that is free")
	require.Nil(t, take(alice, "alice 4"))
	require.Empty(t, displaced)

	require.NotNil(t, take(bob, "bob 2"))
	require.Nil(t, take(bob, "bob 3"), "equal tenants keep their slots")
	require.Equal(t, []string{"alice 1"}, displaced)
	require.False(t, s.Release(oldest))
	require.EqualValues(t, 4, s.Used())
	require.True(t, s.Release(ofBob))
	require.EqualValues(t, 3, s.Used())
}

func TestALargeWaitDisplacesSeveralSmallOnes(t *testing.T) {
	s := NewSlots(10)
	displaced := 0
	for range 10 {
		s.Take(alice, 1, func() { displaced++ })
	}
	require.NotNil(t, s.Take(bob, 3, nil))
	require.Equal(t, 3, displaced)
	require.EqualValues(t, 10, s.Used())
}

// Each tenant asks for more all the time. The shares must become equal, and then stay as they are.
func TestGreedyTenantsDoNotDisplaceEachOtherForever(t *testing.T) {
	const capacity = 601
	s := NewSlots(capacity)
	var tenants []Tenant
	for group, members := range []int{1, 4, 30} {
		for member := range members {
			tenants = append(tenants, Tenant{strconv.Itoa(group), strconv.Itoa(member)})
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	displaced := 0
	compete := func(among []Tenant) {
		for range 20_000 {
			s.Take(among[random.IntN(len(among))], 1, func() { displaced++ })
		}
	}
	compete(tenants[5:6])
	compete(tenants)
	for _, tenant := range tenants {
		_, group := s.held.Held(tenant)
		require.InDelta(t, capacity/3, group, 1)
	}
	displaced = 0
	compete(tenants)
	require.Zero(t, displaced)
}
