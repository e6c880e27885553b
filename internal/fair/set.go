package fair

import (
	"container/heap"
	"iter"
	"maps"
)

// Set records which tenant holds which items, and finds the largest tenant. Its results
// depend only on the order of the calls, and each call takes logarithmic time. The zero value is
// empty. It is not safe for concurrent use.
type Set[T comparable] struct {
	items   map[T]*entry[T]
	all     account[T] // its parts are the groups
	groups  map[string]*account[T]
	members map[Tenant]*account[T]
	added   uint64
}

// entry is an item in the list of its member.
type entry[T comparable] struct {
	item         T
	size         int64
	order        uint64 // lower = added earlier
	member       *account[T]
	older, newer *entry[T]
}

// account is the total of a member, a group or the whole set. That of a member or a group exists
// only while it has items.
type account[T comparable] struct {
	size   int64
	parent *account[T]
	index  int             // in parent.parts
	parts  largestFirst[T] // empty for a member

	// Only a member has these.
	tenant         Tenant
	oldest, newest *entry[T]
}

// Len returns the number of items.
func (s *Set[T]) Len() int { return len(s.items) }

// Size returns the sum of the sizes of all items.
func (s *Set[T]) Size() int64 { return s.all.size }

// Has reports whether the set has an item.
func (s *Set[T]) Has(item T) bool { return s.items[item] != nil }

// All returns the items in no particular order.
func (s *Set[T]) All() iter.Seq[T] { return maps.Keys(s.items) }

// TenantOf returns the tenant of an item, which must be in the set.
func (s *Set[T]) TenantOf(item T) Tenant { return s.items[item].member.tenant }

// sizeOf returns the size of an item, which must be in the set.
func (s *Set[T]) sizeOf(item T) int64 { return s.items[item].size }

// Held returns how much a tenant holds, and how much its whole group holds.
func (s *Set[T]) Held(t Tenant) (member, group int64) {
	return s.members[t].total(), s.groups[t.Group].total()
}

// Compare returns the amounts that decide which of two tenants is larger: those of their groups, or
// their own if they are in one group.
func (s *Set[T]) Compare(a, b Tenant) (ofA, ofB int64) {
	if a.Group != b.Group {
		return s.groups[a.Group].total(), s.groups[b.Group].total()
	}
	return s.members[a].total(), s.members[b].total()
}

// Add adds an item of a tenant. If the set has the item already, its size grows by size, and it
// keeps its tenant and its age.
func (s *Set[T]) Add(item T, t Tenant, size int64) {
	e := s.items[item]
	if e == nil {
		member := s.open(t)
		s.added++
		e = &entry[T]{item: item, order: s.added, member: member}
		member.link(e)
		s.items[item] = e
	}
	e.size += size
	e.member.grow(size)
}

// Remove removes an item, and reports whether it was in the set.
func (s *Set[T]) Remove(item T) bool {
	e := s.items[item]
	if e == nil {
		return false
	}
	delete(s.items, item)
	e.member.unlink(e)
	s.closeEmpty(e.member).grow(-e.size)
	return true
}

// Move makes an item the newest one of another tenant. It does nothing if the set lacks the item.
func (s *Set[T]) Move(item T, to Tenant) {
	if e := s.items[item]; e != nil {
		size := e.size
		s.Remove(item)
		s.Add(item, to, size)
	}
}

// Largest returns the largest member of the largest group. Among equals it chooses the one with the
// oldest item. The set must not be empty.
func (s *Set[T]) Largest() Tenant { return s.all.largestMember().tenant }

// Victim returns the tenant that should yield so that t can take size more. ok is false if there is
// none, which means that t has reached its share.
//
// A victim holds more than t will hold afterwards, or the two would displace each other forever. It
// is the largest member of such a group, or else such a member of t's own group.
func (s *Set[T]) Victim(t Tenant, size int64) (victim Tenant, ok bool) {
	if s.Len() == 0 {
		return Tenant{}, false
	}
	group := s.groups[t.Group]
	if s.all.parts[0].size > group.total()+size {
		return s.Largest(), true
	}
	if group != nil && group.parts[0].size > s.members[t].total()+size {
		return group.parts[0].tenant, true
	}
	return Tenant{}, false
}

// Oldest returns the item that a tenant has held for longest. The tenant must have an item.
func (s *Set[T]) Oldest(t Tenant) T { return s.members[t].oldest.item }

// Newest returns the item that a tenant has added last. The tenant must have an item.
func (s *Set[T]) Newest(t Tenant) T { return s.members[t].newest.item }

// open returns the account of a member. A new account is out of order until it grows.
func (s *Set[T]) open(t Tenant) *account[T] {
	if s.items == nil {
		s.items = make(map[T]*entry[T])
		s.groups = make(map[string]*account[T])
		s.members = make(map[Tenant]*account[T])
	}
	if member := s.members[t]; member != nil {
		return member
	}
	group := s.groups[t.Group]
	if group == nil {
		group = s.addPart(&s.all)
		s.groups[t.Group] = group
	}
	member := s.addPart(group)
	member.tenant = t
	s.members[t] = member
	return member
}

// closeEmpty removes the account of a member without items, and then that of an empty group. It
// returns the lowest account that remains.
func (s *Set[T]) closeEmpty(member *account[T]) *account[T] {
	if member.oldest != nil {
		return member
	}
	tenant, group := member.tenant, member.parent
	delete(s.members, tenant)
	heap.Remove(&group.parts, member.index)
	if len(group.parts) > 0 {
		return group
	}
	delete(s.groups, tenant.Group)
	heap.Remove(&s.all.parts, group.index)
	return &s.all
}

func (s *Set[T]) addPart(parent *account[T]) *account[T] {
	a := &account[T]{parent: parent}
	parent.parts.Push(a)
	return a
}

// total returns the size of an account that may not exist.
func (a *account[T]) total() int64 {
	if a == nil {
		return 0
	}
	return a.size
}

// grow changes the size of an account and of those above it.
func (a *account[T]) grow(by int64) {
	a.size += by
	if a.parent != nil {
		heap.Fix(&a.parent.parts, a.index)
		a.parent.grow(by)
	}
}

func (a *account[T]) largestMember() *account[T] {
	for len(a.parts) > 0 {
		a = a.parts[0]
	}
	return a
}

func (a *account[T]) link(e *entry[T]) {
	e.older = a.newest
	if e.older == nil {
		a.oldest = e
	} else {
		e.older.newer = e
	}
	a.newest = e
}

func (a *account[T]) unlink(e *entry[T]) {
	if e.older == nil {
		a.oldest = e.newer
	} else {
		e.older.newer = e.newer
	}
	if e.newer == nil {
		a.newest = e.older
	} else {
		e.newer.older = e.older
	}
}

// largestFirst is a heap in the order of Set.Largest.
type largestFirst[T comparable] []*account[T]

func (h *largestFirst[T]) Len() int { return len(*h) }

func (h *largestFirst[T]) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	if a.size != b.size {
		return a.size > b.size
	}
	return a.largestMember().oldest.order < b.largestMember().oldest.order
}

func (h *largestFirst[T]) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *largestFirst[T]) Push(a any) {
	a.(*account[T]).index = len(*h)
	*h = append(*h, a.(*account[T]))
}

func (h *largestFirst[T]) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	(*h)[n] = nil
	*h = (*h)[:n]
	return last
}
