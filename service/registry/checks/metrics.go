package checks

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// metrics are the metrics of a runner.
type metrics struct {
	runs *prometheus.CounterVec
}

// newMetrics registers the metrics with reg, if it is not nil.
func newMetrics(r *Runner, reg prometheus.Registerer) *metrics {
	auto := promauto.With(reg)
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "konsul_checks", Help: "HTTP, TCP and gRPC checks that this node runs.",
	}, func() float64 { return float64(r.Count()) })
	runs := auto.NewCounterVec(prometheus.CounterOpts{
		Name: "konsul_check_runs_total", Help: "Runs of checks, by result.",
	}, []string{"status"})
	return &metrics{runs: runs}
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
