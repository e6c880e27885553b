package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/service/apierror"
)

// Job is a kind of request that can take up to an hour. Each kind has a few slots.
type Job int

// The kinds of jobs.
const (
	BackupJob    Job = iota // a backup or a download
	RestoreJob              // a restore
	TransferJob             // an export, an import, an apply, an undo or a rollback
	RecordingJob            // a CPU profile or a trace
	ProfileJob              // any other profile
)

// jobSlots returns the slots of each kind of job. They are few, because each backup and each
// transfer pins old versions, and takes some megabytes.
func jobSlots(timeout time.Duration) map[Job]*slots {
	return map[Job]*slots{
		BackupJob:    newSlots(4, timeout, "too many backups at the same time on this node"),
		RestoreJob:   newSlots(1, timeout, "another restore is in progress on this node"),
		TransferJob:  newSlots(4, timeout, "too many exports, imports, applies, undos and rollbacks at the same time"),
		RecordingJob: newSlots(1, timeout, "another CPU profile or trace is in progress on this node"),
		ProfileJob:   newSlots(2, timeout, "too many profiles at the same time on this node"),
	}
}

// slots limits the requests of one kind that can take up to an hour. When all slots are taken, a
// new request replaces the one whose client has been stalled for longest, if that exceeds a
// timeout. Otherwise it replaces the newest one of a larger tenant.
type slots struct {
	max     int
	timeout time.Duration
	busy    error

	mu    sync.Mutex
	taken fair.Set[*slot]
}

// newSlots returns n slots. busy is the text of the error when all are taken.
func newSlots(n int, timeout time.Duration, busy string) *slots {
	err := apierror.Overloaded(busy)
	err.RetryAfter = 5
	return &slots{max: n, timeout: timeout, busy: err}
}

// slot is the slot of one request.
type slot struct {
	of     *slots
	client Client
	waits  *interrupter
	lost   atomic.Bool
}

// take takes a slot for a request. The caller must release it.
func (s *slots) take(t *Ticket) (*slot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken.Len() == s.max {
		s.freeFor(t.tenant)
	}
	if s.taken.Len() == s.max {
		return nil, s.busy
	}
	one := &slot{of: s, client: t.client, waits: &t.waits}
	s.taken.Add(one, t.tenant, 1)
	return one, nil
}

// freeFor ends a job that tenant may preempt, if there is one. The caller holds mu.
func (s *slots) freeFor(tenant fair.Tenant) {
	stalled, ok := longestStalled(&s.taken, s.timeout, func(one *slot) time.Duration { return one.client.Stalled() })
	if ok {
		stalled.lost.Store(true)
		s.taken.Remove(stalled)
		stalled.client.Cut()
		return
	}
	larger, ok := s.taken.Victim(tenant, 1)
	if !ok {
		return
	}
	newest := s.taken.Newest(larger)
	s.taken.Remove(newest)
	cut := newest.waits.evict(newest.client, s.busy)
	if cut {
		newest.client.Cut()
	}
}

// release gives the slot back.
func (s *slot) release() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	s.of.taken.Remove(s)
}
