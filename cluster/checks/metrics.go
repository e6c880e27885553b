package checks

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// metrics are the metrics of a runner.
type metrics struct {
	reg     prometheus.Registerer
	running prometheus.GaugeFunc
	runs    *prometheus.CounterVec
}

// newMetrics registers the metrics with reg, if it is not nil.
func newMetrics(r *Runner, reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		reg: reg,
		running: prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "konsul_checks", Help: "HTTP, TCP and gRPC checks that this node runs.",
		}, func() float64 { return float64(r.Count()) }),
		runs: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "konsul_check_runs_total", Help: "Runs of checks, by result.",
		}, []string{"status"}),
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.running, m.runs} {
		if err := reg.Register(c); err != nil {
			m.unregister()
			return nil, fmt.Errorf("registering metrics: %w", err)
		}
	}
	return m, nil
}

func (m *metrics) unregister() {
	if m.reg != nil {
		m.reg.Unregister(m.running)
		m.reg.Unregister(m.runs)
	}
}

func (m *metrics) ran(status record.Status) {
	label := "critical"
	switch status {
	case record.Status_PASSING:
		label = "passing"
	case record.Status_WARNING:
		label = "warning"
	case unknown:
		label = "unknown"
	}
	m.runs.WithLabelValues(label).Inc()
}
