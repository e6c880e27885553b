package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/api/service/apierror"
)

// Job is a kind of request that can take up to an hour. Each kind has a few slots.
type Job int

// The kinds of jobs.
const (
	BackupJob    Job = iota // a backup or a download
	RestoreJob              // a restore
	TransferJob             // an export, an import or a rollback
	RecordingJob            // a CPU profile or a trace
	ProfileJob              // any other profile
)

// jobSlots returns the slots of each kind of job. They are few, because each backup and each
// transfer pins the history, and takes some megabytes.
func jobSlots(timeout time.Duration) map[Job]*slots {
	return map[Job]*slots{
		BackupJob:    newSlots(4, timeout, "too many backups at the same time on this node"),
		RestoreJob:   newSlots(1, timeout, "another restore is in progress on this node"),
		TransferJob:  newSlots(4, timeout, "too many exports, imports and rollbacks at the same time"),
		RecordingJob: newSlots(1, timeout, "another CPU profile or trace is in progress on this node"),
		ProfileJob:   newSlots(2, timeout, "too many profiles at the same time on this node"),
	}
}

// slots limits the requests of one kind that can take up to an hour. When all slots are taken, a
// new request replaces the one whose client has been silent for longest, if that exceeds a timeout.
type slots struct {
	max     int
	timeout time.Duration
	busy    error

	mu    sync.Mutex
	taken map[*slot]struct{}
}

// newSlots returns n slots. busy is the text of the error when all are taken.
func newSlots(n int, timeout time.Duration, busy string) *slots {
	err := apierror.Overloaded(busy)
	err.RetryAfter = 5
	return &slots{max: n, timeout: timeout, busy: err, taken: map[*slot]struct{}{}}
}

// slot is the slot of one request.
type slot struct {
	of     *slots
	client Client
	lost   atomic.Bool
}

// take takes a slot for the request of client. The caller must release it.
func (s *slots) take(client Client) (*slot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.taken) == s.max && !s.endLongestSilent() {
		return nil, s.busy
	}
	one := &slot{of: s, client: client}
	s.taken[one] = struct{}{}
	return one, nil
}

// endLongestSilent reports whether it has freed a slot. The caller holds mu.
func (s *slots) endLongestSilent() bool {
	var longest *slot
	most := s.timeout
	for one := range s.taken {
		if silent := one.client.Silent(); silent > most {
			longest, most = one, silent
		}
	}
	if longest == nil {
		return false
	}
	longest.lost.Store(true)
	delete(s.taken, longest)
	longest.client.Cut()
	return true
}

// release gives the slot back.
func (s *slot) release() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	delete(s.of.taken, s)
}
