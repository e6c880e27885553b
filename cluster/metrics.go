package cluster

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	toleranceDesc = prometheus.NewDesc("konsul_cluster_failure_tolerance",
		"How many more voters may fail before the cluster refuses writes, as this node sees it.", nil, nil)
	availableDesc = prometheus.NewDesc("konsul_cluster_voter_available",
		"1 if a voter responds to this node, is healthy, is not far behind or stalled, and has free space.",
		[]string{"voter"}, nil)
	// Prometheus compares this with its own clock, which also works for a single node, and if all
	// members have the same wrong time.
	clockDesc = prometheus.NewDesc("konsul_clock_timestamp_seconds",
		"The wall clock of this node. It sets the times of backups, and the first index after a restore.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*Manager) Describe(ch chan<- *prometheus.Desc) {
	ch <- toleranceDesc
	ch <- availableDesc
	ch <- clockDesc
}

// Collect implements prometheus.Collector. It asks the members, for at most a second. A node that
// is not a member reports only its clock.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	now := float64(m.cfg.Clock().UnixMilli()) / 1000 //nolint:forbidigo // a date
	ch <- prometheus.MustNewConstMetric(clockDesc, prometheus.GaugeValue, now)
	if !m.Joined() {
		return
	}
	peers := m.Peers(context.Background())
	ch <- prometheus.MustNewConstMetric(toleranceDesc, prometheus.GaugeValue, float64(FailureTolerance(peers)))
	for _, p := range peers {
		if !p.Voter {
			continue
		}
		available := 0.0
		if p.Available() {
			available = 1
		}
		ch <- prometheus.MustNewConstMetric(availableDesc, prometheus.GaugeValue, available, p.ID)
	}
}
