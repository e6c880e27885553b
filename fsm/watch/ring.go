package watch

import (
	"sort"
	"sync/atomic"

	"github.com/neogan74/konsul/internal/persistence/history"
)

// Bounds of the ring. A watcher that needs older changes reads the engine's
// history.
const (
	ringMaxEvents = 65536
	ringMaxBytes  = 32 << 20 // keys and values
	// The ring keeps this much for clients that reconnect. It grows to the bounds above only while
	// a watcher lags.
	ringKeptEvents = ringMaxEvents / 8
	ringKeptBytes  = ringMaxBytes / 8
)

// slot is one recent change. The event of a key is decoded by the first watcher that needs it, not
// while applying, and then shared. Each watcher decodes its own event of the registry, which takes
// many times the memory that the ring counts for it.
type slot struct {
	change history.Change
	event  atomic.Pointer[Event]
}

func (s *slot) get() (*Event, error) {
	if ev := s.event.Load(); ev != nil {
		return ev, nil
	}
	ev, err := newEvent(&s.change)
	if err != nil || ev.Key == nil {
		return ev, err
	}
	s.event.CompareAndSwap(nil, ev)
	return s.event.Load(), nil
}

// ring holds the watched changes of every index in (base, last], in order. It
// has no lock of its own.
//
//	     base                       last
//	history | slots[head] ... slots[n-1] | not applied yet
type ring struct {
	base, last uint64
	slots      []*slot
	head       int
	bytes      int
	// large is the newest index with a change whose value is only in the history.
	large uint64
	// newEvents and newBytes count the changes since the last trim.
	newEvents, newBytes int

	maxEvents, maxBytes int
}

func newRing(at uint64) ring {
	return ring{base: at, last: at, maxEvents: ringMaxEvents, maxBytes: ringMaxBytes}
}

// append adds the changes that are new, which are ordered by index, and advances
// last. Changes of entries that were applied again are at or below last and are
// left out. It returns the slots added. The caller calls evict when it has used
// them.
func (r *ring) append(changes []history.Change, last uint64) []*slot {
	from := len(r.slots)
	block := make([]slot, r.count(changes))
	for i := range changes {
		if !r.accepts(&changes[i]) {
			continue
		}
		s := &block[0]
		block = block[1:]
		s.change = changes[i]
		r.slots = append(r.slots, s)
		r.bytes += s.size()
		r.newEvents++
		r.newBytes += s.size()
		if s.change.Large {
			r.large = s.change.Index
		}
	}
	r.last = max(r.last, last)
	return r.slots[from:]
}

// accepts reports whether a change is a new event.
func (r *ring) accepts(c *history.Change) bool { return c.Index > r.last && watched(c.Key) }

func (r *ring) count(changes []history.Change) (n int) {
	for i := range changes {
		if r.accepts(&changes[i]) {
			n++
		}
	}
	return n
}

func (s *slot) size() int { return len(s.change.Key) + len(s.change.Value) }

// evict removes the oldest indexes until the ring is within its bounds and has all
// values. It never removes part of an index.
func (r *ring) evict() {
	for r.base < r.large || r.exceeds(r.maxEvents, r.maxBytes) {
		r.removeOldest()
	}
}

func (r *ring) exceeds(events, bytes int) bool {
	return len(r.slots)-r.head > events || r.bytes > bytes
}

// trimDue reports whether the ring has grown enough to be worth a search for the slowest watcher.
func (r *ring) trimDue() bool {
	return r.newEvents >= ringKeptEvents/2 || r.newBytes >= ringKeptBytes/2
}

// trim shrinks the ring to ringKeptEvents and ringKeptBytes, but keeps the changes after the
// position of the slowest watcher.
func (r *ring) trim(slowest uint64) {
	r.newEvents, r.newBytes = 0, 0
	for r.exceeds(ringKeptEvents, ringKeptBytes) && r.slots[r.head].change.Index <= slowest {
		r.removeOldest()
	}
}

// removeOldest removes the changes of the oldest index.
func (r *ring) removeOldest() {
	r.base = r.slots[r.head].change.Index
	for r.head < len(r.slots) && r.slots[r.head].change.Index == r.base {
		r.bytes -= r.slots[r.head].size()
		r.slots[r.head] = nil
		r.head++
	}
	if r.head > 64 && r.head > len(r.slots)/2 {
		n := copy(r.slots, r.slots[r.head:])
		clear(r.slots[n:])
		r.slots, r.head = r.slots[:n], 0
	}
}

// after returns the slots with an index above the cursor, which must not be
// below base. They are valid while the hub's lock is held.
func (r *ring) after(cursor uint64) []*slot {
	live := r.slots[r.head:]
	i := sort.Search(len(live), func(i int) bool { return live[i].change.Index > cursor })
	return live[i:]
}
