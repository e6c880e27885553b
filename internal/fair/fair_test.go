package fair

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type fake struct {
	net.Conn
	client int
	from   string
}

func (f *fake) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.from)) }

// The model is a list by age. An IPv6 client uses a new address of its network each time.
func TestTheLargestAddressLosesItsOldestConnection(t *testing.T) {
	const limit = 12
	var set Set[*fake]
	var model []*fake
	counts := map[int]int{}
	remove := func(i int) *fake {
		c := model[i]
		model = slices.Delete(model, i, i+1)
		counts[c.client]--
		return c
	}
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 2000 {
		if len(model) > 0 && random.IntN(5) < 2 {
			c := remove(random.IntN(len(model)))
			require.True(t, set.Remove(c))
			require.False(t, set.Remove(c))
			continue
		}
		c := &fake{client: random.IntN(8)}
		c.from = fmt.Sprintf([]string{"10.0.0.%d:%d", "[2001:db8:0:%d::%d]:1"}[c.client%2], c.client, step)
		require.Equal(t, counts[c.client], set.Count(c))
		model = append(model, c)
		counts[c.client]++
		displaced, ok := set.Add(c, limit)
		require.Equal(t, len(model) > limit, ok)
		if ok {
			first := slices.MaxFunc(model, func(a, b *fake) int { return counts[a.client] - counts[b.client] })
			require.Same(t, remove(slices.Index(model, first)), displaced)
		}
		require.Equal(t, len(model), set.Len())
	}
	for _, c := range model {
		set.Remove(c)
	}
	require.Empty(t, set.groups)
	require.Empty(t, set.largest)
}
