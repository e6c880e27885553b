package fair

import (
	"container/list"
	"iter"
	"math"
)

// Queue has the items that wait for capacity. The tenant that holds least goes first, and equal
// tenants take turns. The items of one tenant keep their order. The zero value is empty. It is not
// safe for concurrent use.
type Queue[T comparable] struct {
	waiting Set[T]
	groups  rotation
	members map[string]*rotation // by group
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return q.waiting.Len() }

// Has reports whether an item waits.
func (q *Queue[T]) Has(item T) bool { return q.waiting.Has(item) }

// All returns the items in no particular order.
func (q *Queue[T]) All() iter.Seq[T] { return q.waiting.All() }

// Push adds an item that waits for size.
func (q *Queue[T]) Push(item T, t Tenant, size int64) {
	q.waiting.Add(item, t, size)
	if q.members == nil {
		q.members = make(map[string]*rotation)
	}
	if q.members[t.Group] == nil {
		q.members[t.Group] = new(rotation)
	}
	q.groups.join(t.Group)
	q.members[t.Group].join(t.Member)
}

// Next returns the item that goes first, and leaves it in the queue. held has what the tenants hold
// already; with an empty set they simply take turns. The queue must not be empty.
func (q *Queue[T]) Next(held *Set[T]) T {
	group := q.groups.least(func(group string) int64 {
		return held.groups[group].total()
	})
	member := q.members[group].least(func(member string) int64 {
		return held.members[Tenant{group, member}].total()
	})
	return q.waiting.Oldest(Tenant{group, member})
}

// Victim returns the item that must leave a full queue so that t can add size: the newest one of
// the tenant that Set.Victim chooses. ok is false if t has reached its share.
func (q *Queue[T]) Victim(t Tenant, size int64) (item T, ok bool) {
	victim, ok := q.waiting.Victim(t, size)
	if !ok {
		return item, false
	}
	return q.waiting.Newest(victim), true
}

// Served removes the item that Next has returned. Its tenant goes behind all equal ones.
func (q *Queue[T]) Served(item T) {
	t := q.waiting.TenantOf(item)
	q.groups.toBack(t.Group)
	q.members[t.Group].toBack(t.Member)
	q.Remove(item)
}

// Remove removes an item that gives up, and reports whether it was in the queue. Its tenant keeps
// its place.
func (q *Queue[T]) Remove(item T) bool {
	if !q.Has(item) {
		return false
	}
	t := q.waiting.TenantOf(item)
	q.waiting.Remove(item)
	if q.waiting.members[t] == nil {
		q.members[t.Group].leave(t.Member)
	}
	if q.waiting.groups[t.Group] == nil {
		q.groups.leave(t.Group)
		delete(q.members, t.Group)
	}
	return true
}

// rotation has the names of groups or of members, in the order of their turns.
type rotation struct {
	names  list.List
	places map[string]*list.Element
}

func (r *rotation) join(name string) {
	if r.places == nil {
		r.places = make(map[string]*list.Element)
	}
	if r.places[name] == nil {
		r.places[name] = r.names.PushBack(name)
	}
}

func (r *rotation) toBack(name string) { r.names.MoveToBack(r.places[name]) }

func (r *rotation) leave(name string) {
	r.names.Remove(r.places[name])
	delete(r.places, name)
}

// least returns the first of the names that hold least. It stops at a name that holds nothing, so
// its time depends on the number of holders, however many tenants wait.
func (r *rotation) least(held func(name string) int64) (first string) {
	least := int64(math.MaxInt64)
	for e := r.names.Front(); e != nil && least > 0; e = e.Next() {
		name := e.Value.(string)
		if n := held(name); n < least {
			first, least = name, n
		}
	}
	return first
}
