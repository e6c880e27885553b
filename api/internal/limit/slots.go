package limit

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/api/internal/conns"
	"github.com/neogan74/konsul/api/service/apierror"
)

// Slots limits the requests of one kind that can take up to an hour. When all slots are taken, a
// new request replaces the one whose client has been silent for longest, if that exceeds a timeout.
type Slots struct {
	max     int
	timeout time.Duration
	busy    error

	mu    sync.Mutex
	taken map[*Slot]struct{}
}

// NewSlots returns n slots. busy is the text of the error when all are taken.
func NewSlots(n int, timeout time.Duration, busy string) *Slots {
	err := apierror.Overloaded(busy)
	err.RetryAfter = 5
	return &Slots{max: n, timeout: timeout, busy: err, taken: map[*Slot]struct{}{}}
}

// Slot is the slot of one request.
type Slot struct {
	of   *Slots
	conn conns.Client
	lost atomic.Bool
}

// Take takes a slot for the request on conn. The caller must free it.
func (s *Slots) Take(conn conns.Client) (*Slot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.taken) == s.max && !s.endLongestSilent() {
		return nil, s.busy
	}
	slot := &Slot{of: s, conn: conn}
	s.taken[slot] = struct{}{}
	return slot, nil
}

// endLongestSilent reports whether it has freed a slot. The caller holds mu.
func (s *Slots) endLongestSilent() bool {
	var longest *Slot
	most := s.timeout
	for slot := range s.taken {
		if silent := slot.conn.Silent(); silent > most {
			longest, most = slot, silent
		}
	}
	if longest == nil {
		return false
	}
	longest.lost.Store(true)
	delete(s.taken, longest)
	longest.conn.Cut()
	return true
}

// Free gives the slot back.
func (s *Slot) Free() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	delete(s.of.taken, s)
}

// Lost reports whether another request has taken the slot.
func (s *Slot) Lost() bool { return s != nil && s.lost.Load() }
