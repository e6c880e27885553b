package api

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics are the metrics of this package. Those of the engine are in internal/persistence.
type metrics struct {
	seconds *prometheus.HistogramVec
	traffic Traffic
}

func newMetrics(cfg Config, s *Server) *metrics {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	m := &metrics{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "konsul_http_request_duration_seconds",
			Help: "Time to serve a request, without the time that blocking reads and watches wait. " +
				"Each operation of /bulk also counts for its own route.",
			Buckets: prometheus.ExponentialBuckets(50e-6, 2.5, 14), // 50 us to 7.5 s
		}, []string{"method", "route", "status"}),
		traffic: newTraffic(),
	}
	cfg.Registerer.MustRegister(m.seconds,
		gauge("konsul_http_requests_in_flight", "Requests in progress.", func() float64 {
			return float64(s.pools.InFlight())
		}),
		gauge("konsul_http_connections", "Open connections of clients.", func() float64 {
			return float64(s.pools.Connections())
		}),
		gauge("konsul_http_memory_bytes", "Memory that large requests and responses use.", func() float64 {
			return float64(s.pools.BufferBytes())
		}),
		gauge("konsul_http_waiting", "Watches and blocking reads that wait.", func() float64 {
			return float64(s.pools.Waiting())
		}),
	)
	return m
}

func (m *metrics) observe(rt *route, status int, d time.Duration) {
	m.seconds.WithLabelValues(rt.Method, rt.path, strconv.Itoa(status)).Observe(d.Seconds())
}
