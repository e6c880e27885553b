package api

import (
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/acl"
)

// Traffic counts the requests for keys, services, checks and sessions that a node has answered.
type Traffic struct {
	Reads, Writes int64
	// Took is the sum of their durations, without the time that they waited for changes.
	Took time.Duration
}

type traffic struct{ reads, writes, took atomic.Int64 }

// Traffic returns the counts since the start.
func (s *Server) Traffic() Traffic {
	t := &s.metrics.traffic
	return Traffic{t.reads.Load(), t.writes.Load(), time.Duration(t.took.Load())}
}

func (t *traffic) observe(rt *route, took time.Duration) {
	switch of := rt.needs.of; {
	case len(of) == 0 || of[0] == acl.Cluster || of[0] == acl.Data || of[0] == acl.ACL:
		return
	case rt.writes:
		t.writes.Add(1)
	default:
		t.reads.Add(1)
	}
	t.took.Add(int64(took))
}
