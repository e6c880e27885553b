//go:build e2e

package fault

import (
	"context"
	"math"
	"os"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// faults disturb node i for a while and repair it again.
var faults = []named[func(ctx context.Context, m *mixture, i int)]{
	{"kill", func(ctx context.Context, m *mixture, i int) {
		n := m.Nodes[i]
		n.Kill9()
		harness.Hold(ctx, 2*time.Second)
		n.Start()
		m.pids[i] = n.PID()
		n.WaitReady(testkit.Timeout)
	}},
	{"stop", func(_ context.Context, m *mixture, i int) {
		n := m.Nodes[i]
		n.Stop()
		n.Start()
		m.pids[i] = n.PID()
		n.WaitReady(testkit.Timeout)
	}},
	{"pause", func(ctx context.Context, m *mixture, i int) {
		n := m.Nodes[i]
		n.Pause()
		harness.Hold(ctx, 4*time.Second)
		n.Resume()
		n.WaitReady(testkit.Timeout)
	}},
	{"isolate", func(ctx context.Context, m *mixture, i int) {
		n := m.Nodes[i]
		n.MarkDown()
		m.net.Isolate(i)
		harness.Hold(ctx, 4*time.Second)
		m.net.Heal()
		n.WaitReady(testkit.Timeout)
	}},
	{"slow-link", func(ctx context.Context, m *mixture, i int) {
		n := m.Nodes[i]
		n.MarkDown() // the slow link also affects its clients
		must(m.t, sh("nsenter --net=/run/netns/%s tc qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 100ms",
			m.net.Name(i)))
		must(m.t, sh("tc qdisc add dev %s root tbf rate 20mbit burst 64kb latency 100ms", m.net.Name(i)))
		harness.Hold(ctx, 8*time.Second)
		must(m.t, sh("nsenter --net=/run/netns/%s tc qdisc del dev eth0 root", m.net.Name(i)))
		must(m.t, sh("tc qdisc del dev %s root", m.net.Name(i)))
		n.WaitReady(testkit.Timeout)
	}},
	{"full-disk", func(_ context.Context, m *mixture, _ int) {
		n := m.Nodes[0]
		before := len(n.Log(math.MaxInt))
		ballast, err := m.disk.fill()
		must(m.t, err)
		harness.Hold(m.t.Context(), 5*time.Second) // also at the end of a round: a process needs time to end
		must(m.t, os.Remove(ballast))
		// docs/repair.md#full-disk allows only this cause, after which a service manager restarts
		// the node.
		if n.TryReady(60*time.Second) != nil && strings.Contains(n.Log(math.MaxInt)[before:], "signal SIGBUS") {
			n.MarkEnded()
			n.Start()
			m.pids[0], m.busErrors = n.PID(), m.busErrors+1
		}
		n.WaitReady(testkit.Timeout)
	}},
	{"hung-disk", func(ctx context.Context, m *mixture, _ int) {
		n := m.Nodes[0]
		n.MarkDown() // its clients wait for the disk
		must(m.t, sh("fsfreeze -f %s", m.disk.mount))
		harness.Hold(ctx, 4*time.Second)
		must(m.t, sh("fsfreeze -u %s", m.disk.mount))
		n.WaitReady(testkit.Timeout)
	}},
}
