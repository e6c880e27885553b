package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
)

// Traffic has the durations in seconds of the requests for keys, services, checks and sessions
// that a node has served, without the time that they waited for changes.
type Traffic struct{ Reads, Writes prometheus.Histogram }

func newTraffic() Traffic {
	opts := prometheus.HistogramOpts{Buckets: prometheus.ExponentialBuckets(20e-6, 1.25, 64)} // 20 us to 25 s
	return Traffic{prometheus.NewHistogram(opts), prometheus.NewHistogram(opts)}
}

// Traffic returns histograms that count from the start. They are not part of /metrics.
func (s *Server) Traffic() Traffic { return s.metrics.traffic }

func (t Traffic) observe(a *service.Action, took time.Duration) {
	p := &a.Permission
	isData := p.About(acl.Keys) || p.About(acl.Services) || p.About(acl.Events) ||
		p.About(acl.Nodes) || p.About(acl.Checks) || p.About(acl.NodeSessions)
	if !isData {
		return
	}
	if a.Writes {
		t.Writes.Observe(took.Seconds())
	} else {
		t.Reads.Observe(took.Seconds())
	}
}
