//go:build fault

package fault

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

// network gives each node a network namespace on one bridge. The test is also on the bridge and
// reaches every node, even an isolated one.
//
// Commands enter a namespace with nsenter. "ip netns exec" and "ip -n" copy all mounts, so the file
// system of another test would outlive its power cut.
type network struct {
	t     testing.TB
	nodes int
	id    int32 // makes names and addresses differ from those of other tests
}

var networks atomic.Int32

func newNetwork(t testing.TB, nodes int) *network {
	t.Helper()
	w := &network{t, nodes, networks.Add(1) % 256}
	t.Cleanup(w.remove)
	must(t, sh("ip link add kbr%[1]d type bridge && ip addr add 10.213.%[1]d.254/24 dev kbr%[1]d && ip link set kbr%[1]d up", w.id))
	for i := range nodes {
		must(t, sh("ip netns add %[2]s && ip link add %[2]s type veth peer name eth0 netns %[2]s && ip link set %[2]s master kbr%[1]d up && "+
			"nsenter --net=/run/netns/%[2]s sh -ec 'ip addr add %[3]s/24 dev eth0; ip link set eth0 up; ip link set lo up'", w.id, w.name(i), w.ip(i)))
	}
	return w
}

// name returns the name of a node's namespace and of its link on the bridge.
func (w *network) name(i int) string { return fmt.Sprintf("knode%d-%d", w.id, i+1) }

func (w *network) ip(i int) string { return fmt.Sprintf("10.213.%d.%d", w.id, i+1) }

func (w *network) remove() {
	for i := range w.nodes {
		_ = sh("ip link del %s", w.name(i)) // the namespace may exist longer than its name
		_ = sh("ip netns del %s", w.name(i))
	}
	_ = sh("ip link del kbr%d", w.id)
}

// options returns the options of a cluster in the network. Unlike "ip netns exec", nsenter leaves
// /sys as it is, where a node reads its memory limit.
func (w *network) options() harness.Options {
	return harness.Options{Nodes: w.nodes, Host: w.ip, Env: map[string]string{"KONSUL_TLS_CLUSTER_KEY_FILE": harness.ClusterSecret(w.t)},
		Prefix: func(i int) []string { return []string{"nsenter", "--net=/run/netns/" + w.name(i)} }}
}

// deafen drops all packets from node b at node a, without an error at the sender.
func (w *network) deafen(a, b int) {
	w.t.Helper()
	must(w.t, sh("nsenter --net=/run/netns/%s iptables -w -A INPUT -s %s -j DROP", w.name(a), w.ip(b)))
}

// isolate disconnects a from all other nodes in both directions.
func (w *network) isolate(a int) {
	w.t.Helper()
	for b := range w.nodes {
		if b != a {
			w.deafen(a, b)
			w.deafen(b, a)
		}
	}
}

// heal removes all faults.
func (w *network) heal() {
	w.t.Helper()
	for i := range w.nodes {
		must(w.t, sh("nsenter --net=/run/netns/%s iptables -w -F", w.name(i)))
	}
}
