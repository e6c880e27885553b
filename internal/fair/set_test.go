package fair

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnIPv6NetworkIsOneAddress(t *testing.T) {
	for remote, want := range map[string]string{
		"10.0.0.1:80":           "10.0.0.1",
		"[::ffff:10.0.0.1]:80":  "10.0.0.1",
		"[2001:db8:0:1::7]:80":  "2001:db8:0:1::/64",
		"[fe80::1%eth0]:80":     "fe80::/64",
		"/run/konsul/http.sock": "",
	} {
		require.Equal(t, want, Address(remote))
	}
}

// The model is a list of the items by age, from which each step computes all totals again.
func TestSetAgreesWithAList(t *testing.T) {
	var set Set[*Reservation]
	var model []*Reservation
	random := rand.New(rand.NewPCG(1, 2))
	anyTenant := func() Tenant { return Tenant{strconv.Itoa(random.IntN(4)), strconv.Itoa(random.IntN(4))} }
	for range 3000 {
		size := 1 + random.Int64N(3)
		i := random.IntN(30)
		switch {
		case i >= len(model) || len(model) == 1:
			c := &Reservation{Tenant: anyTenant(), Size: size}
			model = append(model, c)
			set.Add(c, c.Tenant, size)
		case random.IntN(4) == 0:
			model[i].Size += size
			set.Add(model[i], anyTenant(), size)
		default:
			require.True(t, set.Remove(model[i]))
			require.False(t, set.Remove(model[i]))
			model = slices.Delete(model, i, i+1)
		}

		members, groups, largestMember := map[Tenant]int64{}, map[string]int64{}, map[string]int64{}
		newest := map[Tenant]*Reservation{}
		var total, largestGroup int64
		for _, c := range model {
			o := c.Tenant
			total += c.Size
			members[o] += c.Size
			groups[o.Group] += c.Size
			largestMember[o.Group] = max(largestMember[o.Group], members[o])
			largestGroup = max(largestGroup, groups[o.Group])
			newest[o] = c
		}
		first := model[slices.IndexFunc(model, func(c *Reservation) bool {
			return groups[c.Tenant.Group] == largestGroup && members[c.Tenant] == largestMember[c.Tenant.Group]
		})]
		require.Equal(t, total, set.Size())
		require.Same(t, first, set.Oldest(set.Largest()))
		require.Same(t, newest[first.Tenant], set.Newest(first.Tenant))

		o := anyTenant()
		victim, ok := set.Victim(o, size)
		switch {
		case largestGroup > groups[o.Group]+size:
			require.Equal(t, first.Tenant, victim)
		case largestMember[o.Group] > members[o]+size:
			require.Equal(t, o.Group, victim.Group)
			require.Equal(t, largestMember[o.Group], members[victim])
		default:
			require.False(t, ok)
		}
	}
	for _, c := range model {
		set.Remove(c)
	}
	require.Empty(t, set.groups)
	require.Empty(t, set.members)
	require.Empty(t, set.all.parts)
}
