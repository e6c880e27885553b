package harness

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"go.uber.org/goleak"
)

// MainInNamespaces is Main for a package that needs root. It first calls EnterNamespaces.
func MainInNamespaces(m goleak.TestingM) {
	if err := EnterNamespaces(); err != nil {
		fmt.Fprintln(os.Stderr, "these tests need root and unshare(1):", err)
		os.Exit(1)
	}
	Main(m)
}

// EnterNamespaces starts the program again in separate mount and network namespaces, where the same
// call returns nil. So every mount, loop device, bridge, firewall rule and named namespace
// disappears with the last process, however the program ends.
func EnterNamespaces() error {
	const inside = "KONSUL_TEST_INSIDE_NAMESPACES"
	if os.Getenv(inside) != "" {
		return Shell("mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns; ip link set lo up")
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	argv := append([]string{"unshare", "--mount", "--net"}, os.Args...)
	return syscall.Exec(unshare, argv, append(os.Environ(), inside+"=1"))
}

// Shell formats a line of shell, runs it and returns its output in the error.
func Shell(line string, args ...any) error {
	line = fmt.Sprintf(line, args...)
	if out, err := exec.Command("sh", "-ec", line).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Network gives each node a network namespace on one bridge. The test is also on the bridge and
// reaches every node, even an isolated one.
//
// Commands enter a namespace with nsenter. "ip netns exec" and "ip -n" copy all mounts, so the file
// system of another test would outlive its power cut.
type Network struct {
	t     testing.TB
	nodes int
	id    int32 // makes names and addresses differ from those of other tests
}

var networks atomic.Int32

// NewNetwork creates the namespaces until the test ends. The package must use MainInNamespaces.
func NewNetwork(t testing.TB, nodes int) *Network {
	t.Helper()
	w := &Network{t, nodes, networks.Add(1) % 256}
	t.Cleanup(w.remove)
	w.run("ip link add kbr%[1]d type bridge && ip addr add 10.213.%[1]d.254/24 dev kbr%[1]d && ip link set kbr%[1]d up",
		w.id)
	for i := range nodes {
		w.run("ip netns add %[2]s && ip link add %[2]s type veth peer name eth0 netns %[2]s && ip link set %[2]s "+
			"master kbr%[1]d up && "+
			"nsenter --net=/run/netns/%[2]s sh -ec 'ip addr add %[3]s/24 dev eth0; ip link set eth0 up; "+
			"ip link set lo up'", w.id, w.Name(i), w.IP(i))
	}
	return w
}

// Name returns the name of a node's namespace and of its link on the bridge.
func (w *Network) Name(i int) string { return fmt.Sprintf("knode%d-%d", w.id, i+1) }

// IP returns the address of a node.
func (w *Network) IP(i int) string { return fmt.Sprintf("10.213.%d.%d", w.id, i+1) }

func (w *Network) run(line string, args ...any) {
	w.t.Helper()
	if err := Shell(line, args...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *Network) remove() {
	for i := range w.nodes {
		_ = Shell("ip link del %s", w.Name(i)) // the namespace may exist longer than its name
		_ = Shell("ip netns del %s", w.Name(i))
	}
	_ = Shell("ip link del kbr%d", w.id)
}

// Options returns the options of a cluster in the network. Unlike "ip netns exec", nsenter leaves
// /sys as it is, where a node reads its memory limit.
func (w *Network) Options() Options {
	return Options{
		Nodes:  w.nodes,
		Host:   w.IP,
		Env:    map[string]string{"KONSUL_TLS_CLUSTER_KEY_FILE": ClusterSecret(w.t)},
		Prefix: func(i int) []string { return []string{"nsenter", "--net=/run/netns/" + w.Name(i)} },
	}
}

// Deafen drops all packets from node b at node a, without an error at the sender.
func (w *Network) Deafen(a, b int) {
	w.t.Helper()
	w.run("nsenter --net=/run/netns/%s iptables -w -A INPUT -s %s -j DROP", w.Name(a), w.IP(b))
}

// Undeafen undoes one call of Deafen.
func (w *Network) Undeafen(a, b int) {
	w.t.Helper()
	w.run("nsenter --net=/run/netns/%s iptables -w -D INPUT -s %s -j DROP", w.Name(a), w.IP(b))
}

// Isolate disconnects a from all other nodes in both directions.
func (w *Network) Isolate(a int) {
	w.t.Helper()
	for b := range w.nodes {
		if b != a {
			w.Deafen(a, b)
			w.Deafen(b, a)
		}
	}
}

// Heal removes all faults.
func (w *Network) Heal() {
	w.t.Helper()
	for i := range w.nodes {
		w.run("nsenter --net=/run/netns/%s iptables -w -F", w.Name(i))
	}
}
