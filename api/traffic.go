package api

import (
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Traffic counts the requests for keys, services, checks and sessions that a node has served.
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

func (t *traffic) observe(a *service.Action, took time.Duration) {
	switch p := &a.Permission; {
	case !p.About(acl.Keys) && !p.About(acl.Services) && !p.About(acl.Checks) && !p.About(acl.Sessions):
		return
	case a.Writes:
		t.writes.Add(1)
	default:
		t.reads.Add(1)
	}
	t.took.Add(int64(took))
}
