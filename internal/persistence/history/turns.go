package history

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// turnsPerBlock is how many turns that find their blocks in the cache cost as much as decoding one.
const turnsPerBlock = 8

// maxTurn is when the next turn begins although a read has not ended, as on a slow disk. A turn
// usually takes a few milliseconds.
const maxTurn = 250 * time.Millisecond

// turns lets one Backlog at a time read a page of a log. It chooses an order in which they find
// each other's blocks in the cache; see "Resuming together" in fsm/DESIGN.md.
type turns struct {
	mu sync.Mutex
	// current has the turn; nil if nobody has.
	current *turn
	// Both byIndex and queue have all that wait.
	byIndex []*turn
	queue   fair.Queue[*turn]
	arrived uint64
	// credit is the work of the turns for the lowest index, less that of the turns for the queue.
	credit int
}

type turn struct {
	index, arrival uint64
	granted        chan struct{}
	forLowest      bool
}

func (t *turn) compare(u *turn) int {
	return cmp.Or(cmp.Compare(t.index, u.index), cmp.Compare(t.arrival, u.arrival))
}

// take waits for the turn to read at an index. release ends it, and gets the number of blocks that
// the read has decoded. The only error is that of ctx.
func (s *turns) take(ctx context.Context, index uint64) (release func(decoded int), err error) {
	s.mu.Lock()
	s.arrived++
	t := &turn{index: index, arrival: s.arrived, granted: make(chan struct{})}
	at, _ := slices.BinarySearchFunc(s.byIndex, t, (*turn).compare)
	s.byIndex = slices.Insert(s.byIndex, at, t)
	s.queue.Push(t, fair.FromContext(ctx), 1)
	if s.current == nil {
		s.grant()
	}
	s.mu.Unlock()
	select {
	case <-t.granted:
		overdue := time.AfterFunc(maxTurn, func() { s.release(0) })
		return func(decoded int) {
			if overdue.Stop() {
				s.release(decoded)
			}
		}, nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == t { // granted at the last moment
		s.grant()
	} else {
		s.remove(t)
	}
	return nil, ctx.Err()
}

// release ends the current turn, which has decoded a number of blocks.
func (s *turns) release(decoded int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	work := 1 + decoded*turnsPerBlock
	if s.current.forLowest {
		s.credit += work
	} else {
		s.credit -= work
	}
	s.grant()
}

// grant passes the turn on. The caller holds mu.
func (s *turns) grant() {
	switch {
	case len(s.byIndex) == 0:
		s.current = nil
		return
	case s.credit > 0:
		s.current = s.queue.Next(new(fair.Set[*turn]))
		s.queue.Served(s.current)
	default:
		s.current = s.byIndex[0]
		s.current.forLowest = true
	}
	s.remove(s.current)
	close(s.current.granted)
}

func (s *turns) remove(t *turn) {
	s.queue.Remove(t)
	at, _ := slices.BinarySearchFunc(s.byIndex, t, (*turn).compare)
	s.byIndex = slices.Delete(s.byIndex, at, at+1)
}
