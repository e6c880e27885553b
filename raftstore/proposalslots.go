package raftstore

import "sync/atomic"

const (
	// The proposals in flight may use 1/inflightShare of Go's memory limit, from minInflightBytes
	// to maxInflightBytes. Uncommitted entries stay in memory, here and on the way to the
	// followers, and they do not count among the versions of their keys yet.
	inflightShare                      = 32
	minInflightBytes, maxInflightBytes = 16 << 20, 64 << 20
	// Proposals of up to smallProposal bytes are only bounded in number, so that large ones cannot
	// keep them out.
	smallProposal = 4 << 10
)

// proposalSlots bounds the proposals that are queued or in flight, in number and in bytes. Shutdown
// waits until no slot is in use, because Raft drops its queue when it stops.
type proposalSlots struct {
	maxCount, maxBytes int64
	count, bytes       atomic.Int64
}

// reserve takes a slot for a proposal of size bytes. It returns false if there is none.
func (s *proposalSlots) reserve(size int64) bool {
	s.add(size)
	if s.exceeded(size) {
		s.release(size)
		return false
	}
	return true
}

// add takes a slot even beyond the bounds.
func (s *proposalSlots) add(size int64) {
	s.count.Add(1)
	s.bytes.Add(size)
}

// exceeded reports whether the slots in use exceed a bound that applies to size bytes.
func (s *proposalSlots) exceeded(size int64) bool {
	return s.count.Load() > s.maxCount || (size > smallProposal && s.bytes.Load() > s.maxBytes)
}

func (s *proposalSlots) release(size int64) {
	s.bytes.Add(-size)
	s.count.Add(-1)
}

// reserveOwn takes a slot even beyond the bounds, for a tick or a new leader's first entry.
func (s *proposalSlots) reserveOwn() { s.count.Add(1) }

func (s *proposalSlots) releaseOwn() { s.count.Add(-1) }

func (s *proposalSlots) inUse() int64 { return s.count.Load() }
