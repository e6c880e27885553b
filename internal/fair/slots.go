package fair

import "sync"

// Slots bounds waits that their clients can resume, such as watches. One tenant may fill it,
// because the oldest wait of the largest tenant ends when a smaller tenant needs the capacity. It
// starts no goroutine. It is safe for concurrent use.
type Slots struct {
	capacity int64

	mu   sync.Mutex
	held Set[*Slot]
}

// Slot is the capacity that one wait holds.
type Slot struct{ displace func() }

// NewSlots returns slots of which nothing is taken.
func NewSlots(capacity int64) *Slots { return &Slots{capacity: capacity} }

// Used returns how much of the capacity is taken.
func (s *Slots) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held.Size()
}

// Take takes size for a wait until Release. It returns nil if the capacity is taken and no other
// tenant is larger; see Set.Victim.
//
// If a smaller tenant later gets the slot, its call of Take calls displace, once. That function
// must end the wait, and must not block.
func (s *Slots) Take(t Tenant, size int64, displace func()) *Slot {
	slot, displaced := s.take(t, size, displace)
	for _, lost := range displaced {
		lost.displace()
	}
	return slot
}

func (s *Slots) take(t Tenant, size int64, displace func()) (slot *Slot, displaced []*Slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.held.Size()+size > s.capacity {
		victim, ok := s.held.Victim(t, size)
		if !ok {
			return nil, displaced
		}
		oldest := s.held.Oldest(victim)
		s.held.Remove(oldest)
		displaced = append(displaced, oldest)
	}
	slot = &Slot{displace}
	s.held.Add(slot, t, size)
	return slot, displaced
}

// Release returns a slot. It reports false if the slot was displaced or released before.
func (s *Slots) Release(slot *Slot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held.Remove(slot)
}
