// Package fair shares the connections of a listener among client addresses. One address may use all
// free capacity, because a proxy gives many clients the same address. When there is none, the
// address with the most connections loses its oldest one.
package fair

import (
	"container/heap"
	"container/list"
	"iter"
	"maps"
	"net"
	"net/netip"
)

// Address returns the client at host:port: its IPv4 address, or the network of its IPv6 address,
// because a host may use all addresses of the network. It is zero without an IP address.
func Address(remote string) netip.Prefix {
	from, _ := netip.ParseAddrPort(remote)
	addr := from.Addr().Unmap().WithZone("")
	network, _ := addr.Prefix(min(addr.BitLen(), 64))
	return network
}

// Conn is a connection that can be in a Set.
type Conn interface {
	comparable
	net.Conn
}

// Set is a set of connections, grouped by Address. The zero value is empty. It is not safe for
// concurrent use.
type Set[C Conn] struct {
	conns   map[C]*list.Element // of member
	groups  map[netip.Prefix]*group
	largest groupHeap
	added   uint64
}

// group has the connections of one address, the oldest first. It is never empty.
type group struct {
	list.List
	address netip.Prefix
	index   int // in the heap
}

type member struct {
	conn  net.Conn
	group *group
	order uint64
}

func (g *group) oldest() *member { return g.Front().Value.(*member) }

// Len returns the number of connections.
func (s *Set[C]) Len() int { return len(s.conns) }

// Has reports whether c is in the set.
func (s *Set[C]) Has(c C) bool { return s.conns[c] != nil }

// All returns the connections in no particular order.
func (s *Set[C]) All() iter.Seq[C] { return maps.Keys(s.conns) }

// Count returns how many connections have the address of c. c need not be in the set.
func (s *Set[C]) Count(c C) int {
	if e := s.conns[c]; e != nil {
		return e.Value.(*member).group.Len()
	}
	if g := s.groups[Address(c.RemoteAddr().String())]; g != nil {
		return g.Len()
	}
	return 0
}

// Largest returns the oldest connection of the address that has the most, and their number. The set
// must not be empty.
func (s *Set[C]) Largest() (oldest C, n int) {
	return s.largest[0].oldest().conn.(C), s.largest[0].Len()
}

// Add adds c. If the set then has more than limit connections, Add removes the one that Largest
// returns. The caller closes it.
func (s *Set[C]) Add(c C, limit int) (displaced C, ok bool) {
	if s.conns == nil {
		s.conns, s.groups = make(map[C]*list.Element), make(map[netip.Prefix]*group)
	}
	address := Address(c.RemoteAddr().String())
	g := s.groups[address]
	if g == nil {
		g = &group{address: address}
		s.groups[address] = g
		s.largest.Push(g)
	}
	s.added++
	s.conns[c] = g.PushBack(&member{c, g, s.added})
	heap.Fix(&s.largest, g.index)
	if s.Len() <= limit {
		return displaced, false
	}
	displaced, _ = s.Largest()
	return displaced, s.Remove(displaced)
}

// Remove removes c, and reports whether it was in the set.
func (s *Set[C]) Remove(c C) bool {
	e := s.conns[c]
	if e == nil {
		return false
	}
	delete(s.conns, c)
	g := e.Value.(*member).group
	if g.Len() == 1 {
		heap.Remove(&s.largest, g.index)
		delete(s.groups, g.address)
		return true
	}
	g.Remove(e)
	heap.Fix(&s.largest, g.index)
	return true
}

// groupHeap has the largest group first, and among equal ones that with the oldest connection.
type groupHeap []*group

func (h *groupHeap) Len() int { return len(*h) }

func (h *groupHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	if a.Len() != b.Len() {
		return a.Len() > b.Len()
	}
	return a.oldest().order < b.oldest().order
}

func (h *groupHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *groupHeap) Push(g any) {
	g.(*group).index = len(*h)
	*h = append(*h, g.(*group))
}

func (h *groupHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
