package server

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// nodeMetrics is the program's registry with a list of the node's collectors. The registry may
// outlive the node: it must not read closed parts, and must accept the metrics of the next node.
type nodeMetrics struct {
	*prometheus.Registry

	mu  sync.Mutex
	own []prometheus.Collector
}

// Register implements prometheus.Registerer.
func (m *nodeMetrics) Register(c prometheus.Collector) error {
	if err := m.Registry.Register(c); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own = append(m.own, c)
	return nil
}

// MustRegister implements prometheus.Registerer.
func (m *nodeMetrics) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := m.Register(c); err != nil {
			panic(err)
		}
	}
}

func (m *nodeMetrics) unregisterAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.own {
		m.Unregister(c)
	}
}
