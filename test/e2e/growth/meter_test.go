//go:build e2e && linux

package growth_test

import (
	"math"
	"os"
	"runtime"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

// meter measures a batch. It counts the node and the commands, and this process only if it is
// the Go client.
type meter struct {
	n         *node
	client    bool
	start     time.Duration
	allocated float64 // the reading at the start, plus what a reading allocates
}

func startMeter(n *node, client bool) *meter {
	m := &meter{n: n, client: client}
	n.commands = usage{}
	n.settle()
	last, reading := m.allocations(), math.Inf(1)
	for range 3 { // a reading allocates more if it must refill a pool
		next := m.allocations()
		last, reading = next, min(reading, next-last)
	}
	m.allocated = last + reading
	n.settle()
	m.start = m.cpu()
	return m
}

// cpu returns the CPU time since the start.
func (m *meter) cpu() time.Duration {
	sum := m.n.process.CPU() + m.n.commands.CPU - m.start
	if m.client {
		own, err := harness.ProcessCPU(os.Getpid())
		require.NoError(m.n.t, err)
		sum += own
	}
	return sum
}

func (m *meter) allocations() float64 {
	sum := m.n.process.MustMetric("go_memstats_alloc_bytes_total")
	if m.client {
		var own runtime.MemStats
		runtime.ReadMemStats(&own)
		sum += float64(own.TotalAlloc)
	}
	return sum
}

func (m *meter) stop(runs int) cost {
	m.n.settle()
	cpu := m.cpu()
	return costOf(runs, cpu, m.allocations()-m.allocated, float64(m.n.commands.Resident))
}

// settle waits until the node is idle, for up to 10 s.
func (n *node) settle() {
	const period = 5 * time.Millisecond
	for range 10 * time.Second / period {
		before := n.process.CPU()
		time.Sleep(period)
		if n.process.CPU()-before < period/50 {
			return
		}
	}
}
