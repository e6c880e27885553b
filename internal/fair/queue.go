package fair

import (
	"container/list"
	"iter"
	"math"
)

// Queue has the items that wait for capacity. The owner that holds least goes first, and equal
// owners take turns. The items of one owner keep their order. The zero value is empty. It is not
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
func (q *Queue[T]) Push(item T, o Owner, size int64) {
	q.waiting.Add(item, o, size)
	if q.members == nil {
		q.members = make(map[string]*rotation)
	}
	if q.members[o.Group] == nil {
		q.members[o.Group] = new(rotation)
	}
	q.groups.join(o.Group)
	q.members[o.Group].join(o.Member)
}

// Next returns the item that goes first, and leaves it in the queue. held has what the owners hold
// already; with an empty set they simply take turns. The queue must not be empty.
func (q *Queue[T]) Next(held *Set[T]) T {
	group := q.groups.least(func(group string) int64 {
		return held.groups[group].total()
	})
	member := q.members[group].least(func(member string) int64 {
		return held.members[Owner{group, member}].total()
	})
	return q.waiting.Oldest(Owner{group, member})
}

// Victim returns the item that must leave a full queue so that o can add size: the newest one of
// the owner that Set.Victim chooses. ok is false if o has reached its share.
func (q *Queue[T]) Victim(o Owner, size int64) (item T, ok bool) {
	victim, ok := q.waiting.Victim(o, size)
	if !ok {
		return item, false
	}
	return q.waiting.Newest(victim), true
}

// Served removes the item that Next has returned. Its owner goes behind all equal ones.
func (q *Queue[T]) Served(item T) {
	o := q.waiting.OwnerOf(item)
	q.groups.toBack(o.Group)
	q.members[o.Group].toBack(o.Member)
	q.Remove(item)
}

// Remove removes an item that gives up, and reports whether it was in the queue. Its owner keeps
// its place.
func (q *Queue[T]) Remove(item T) bool {
	if !q.Has(item) {
		return false
	}
	o := q.waiting.OwnerOf(item)
	q.waiting.Remove(item)
	if q.waiting.members[o] == nil {
		q.members[o.Group].leave(o.Member)
	}
	if q.waiting.groups[o.Group] == nil {
		q.groups.leave(o.Group)
		delete(q.members, o.Group)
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
// its time depends on the number of holders, however many owners wait.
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
