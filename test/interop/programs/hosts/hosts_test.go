// Package hosts runs clustered programs that were written for Consul, each member on a host of its
// own with a host agent: `.ci/run programs`. It needs root and Debian's iproute2, iptables,
// util-linux, curl, bind9-dnsutils, rabbitmq-server, patroni, postgresql, python3-consul2 and
// prometheus.
package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.MainInNamespaces(m) }

// waitTimeout ends a test that hangs. The programs have timers of up to a minute.
const waitTimeout = 4 * testkit.Timeout

// fleet is three servers and three hosts, each in a network namespace of its own.
type fleet struct {
	network *harness.Network
	servers *harness.Cluster
	hosts   []*host
}

// host also has its own host name, mounts, processes and shared memory.
type host struct {
	t        *testing.T
	index    int // in the network
	name, ip string
	dir      string           // has the logs
	root     *harness.Process // the parent of the host's process 1
}

// boot is process 1 of a host. It runs the agent and reaps orphans. The kernel kills all processes
// of the host when it ends, also the daemons that left their parents.
const boot = `
hostname "$NAME"
mount --bind ../hosts /etc/hosts
for dir in /dev/shm $PRIVATE; do mount -t tmpfs tmpfs "$dir"; done
touch booted
"$KONSUL" host-agent --servers "$SERVERS" --node-name "$NAME" --advertise-addr "$IP" --data-dir data
`

// startFleet starts the servers and the agents. Each host sees the private directories empty, so
// the programs use their default paths and do not touch the files of this machine.
func startFleet(t *testing.T, private ...string) *fleet {
	t.Helper()
	const servers, hosts = 3, 3
	f := &fleet{network: harness.NewNetwork(t, servers+hosts)}
	o := f.network.Options()
	o.Nodes = servers
	f.servers = harness.Start(t, o)

	dir, names := t.TempDir(), "127.0.0.1 localhost\n"
	for i := range hosts {
		h := &host{t: t, index: servers + i, name: fmt.Sprint("host", i+1), ip: f.network.IP(servers + i)}
		h.dir = filepath.Join(dir, h.name)
		names += h.ip + " " + h.name + "\n"
		f.hosts = append(f.hosts, h)
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "hosts"), []byte(names), 0o644))

	// The tests kill the leader, so the agents get it as their first server.
	leader := f.servers.Leader()
	second := f.servers.Other(leader)
	list := leader.HTTP + "," + second.HTTP + "," + f.servers.Other(leader, second).HTTP
	for _, h := range f.hosts {
		require.NoError(t, os.Mkdir(h.dir, 0o700))
		h.root = h.spawn("agent", append(o.Prefix(h.index), "unshare", "--uts", "--ipc", "--pid", "--mount-proc",
			"--kill-child", "sh", "-ec", boot),
			"NAME="+h.name, "IP="+h.ip, "SERVERS="+list, "KONSUL="+leader.Binary(),
			"PRIVATE="+strings.Join(private, " "))
		t.Cleanup(h.kill)
		// Before this file exists, a command could still enter the namespaces of the test.
		testkit.Eventually(t, h.name+" to boot", func() error {
			_, err := os.Stat(filepath.Join(h.dir, "booted"))
			return err
		})
		testkit.Eventually(t, "the agent of "+h.name, func() error {
			_, err := h.run("curl", "-fsS", "localhost:8500/v1/status/leader")
			return err
		})
	}
	return f
}

// environment has nothing of the test's environment that could configure a program.
var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"}

// spawn starts a process. A failed test prints the end of its log.
func (h *host) spawn(log string, argv []string, env ...string) *harness.Process {
	h.t.Helper()
	p, err := harness.StartProcess(argv, append(env, environment...), h.dir, filepath.Join(h.dir, log))
	require.NoError(h.t, err)
	h.t.Cleanup(func() {
		if text := h.log(log); h.t.Failed() {
			h.t.Logf("---- %s of %s, end of its log ----\n%s", log, h.name, text[max(0, len(text)-8000):])
		}
	})
	return p
}

func (h *host) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.dir, name))
	return string(text)
}

// enter returns a command line that runs argv on the host.
func (h *host) enter(argv ...string) []string {
	pid := fmt.Sprint(h.root.PID())
	return append([]string{
		"nsenter", "--target", pid, "--net", "--uts", "--ipc", "--mount", "--pid=/proc/" + pid + "/ns/pid_for_children",
	}, argv...)
}

// as returns a command line that runs argv as a user of the system.
func as(user string, argv ...string) []string {
	return append([]string{"setpriv", "--reuid", user, "--regid", user, "--init-groups", "--reset-env"}, argv...)
}

// start runs a program until the host ends.
func (h *host) start(log string, argv ...string) {
	h.t.Helper()
	h.spawn(log, h.enter(argv...))
}

// run runs a command on the host and returns its output.
func (h *host) run(argv ...string) (string, error) { return output(h.t.Context(), h.enter(argv...)...) }

// write creates a file on the host that only its owner can read.
func (h *host) write(owner, path, text string) {
	h.t.Helper()
	_, err := h.run(as(owner, "sh", "-ec", `umask 077; printf %s "$2" >"$1"`, "sh", path, text)...)
	require.NoError(h.t, err)
}

// kill ends all processes of the host at once, and waits until they are gone.
func (h *host) kill() {
	h.t.Helper()
	if h.root.Running() {
		// This spares process 1, which then ends because the agent has ended.
		_, _ = output(context.Background(), h.enter("sh", "-c", "kill -KILL -1")...)
		testkit.Until(h.t, h.name+" to end", func() bool { return !h.root.Running() })
	}
}

func output(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = environment, &stderr, testkit.Timeout
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s%s", argv, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// await is testkit.Eventually for these slow programs. It polls once a second, because most
// conditions start a process.
func await(t *testing.T, event string, fn func() error) {
	t.Helper()
	begin := time.Now()
	require.NoError(t, testkit.Poll(waitTimeout, func() error {
		err := fn()
		if err != nil {
			harness.Hold(t.Context(), time.Second)
		}
		return err
	}), "waiting for "+event)
	t.Logf("waited %.0f s for %s", time.Since(begin).Seconds(), event)
}

// same returns an error unless both lists have the same elements.
func same(got, want []string) error {
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}
