package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// Node is one Konsul process with its addresses, data directory and log, which persist across
// restarts.
type Node struct {
	*Client
	Name    string
	HTTP    string // API address, host:port
	Raft    string // Raft address, host:port
	DNS     string // DNS address, host:port
	Dir     string // working directory of the process
	DataDir string
	LogFile string

	t      testing.TB
	binary string
	prefix []string // put before the binary: "ip netns exec NAME"
	args   []string // put after it
	env    map[string]string
	proc   *Process
	down   downtime
}

// Start starts the process. It returns before the node is ready.
func (n *Node) Start() {
	n.t.Helper()
	if err := n.TryStart(); err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
}

// TryStart is Start for a caller that handles the error, on any goroutine.
func (n *Node) TryStart() error {
	if n.proc != nil && n.proc.Running() {
		return fmt.Errorf("already running with pid %d", n.proc.pid)
	}
	p, err := StartProcess(slices.Concat(n.prefix, []string{n.binary}, n.args), n.environ(), n.Dir, n.LogFile)
	if err != nil {
		return err
	}
	n.proc = p
	return nil
}

// environ returns the test's environment without settings of Konsul, plus those of the node.
func (n *Node) environ() []string {
	var env []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "KONSUL_") && !strings.HasPrefix(kv, "BADGER_") {
			env = append(env, kv)
		}
	}
	for k, v := range n.env {
		env = append(env, k+"="+v)
	}
	return env
}

// SetEnv changes a setting for the next start; an empty value removes it.
func (n *Node) SetEnv(key, value string) {
	if value == "" {
		delete(n.env, key)
		return
	}
	n.env[key] = value
}

// Kill9 ends the process with SIGKILL.
func (n *Node) Kill9() {
	n.t.Helper()
	if err := n.TryKill9(); err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
}

// TryKill9 is Kill9 for a caller on another goroutine.
func (n *Node) TryKill9() error {
	n.down.begin()
	if n.proc == nil {
		return nil
	}
	return n.proc.Kill()
}

// Stop sends SIGTERM. It fails the test unless the process exits with status 0.
func (n *Node) Stop() {
	n.t.Helper()
	n.down.begin()
	if err := n.proc.signal(syscall.SIGTERM); err != nil {
		n.t.Fatalf("%s: stopping: %v", n.Name, err)
	}
	const grace = 30 * time.Second // as in docker-compose.yml
	if err := n.proc.wait(Size(testkit.Timeout, grace, grace)); err != nil {
		n.t.Fatalf("%s: stopping: %v", n.Name, err)
	}
	if code := n.proc.state.ExitCode(); code != 0 {
		n.t.Errorf("%s: SIGTERM: exit status %d, want 0", n.Name, code)
	}
}

// Terminate sends SIGTERM, and does not wait for the process to end.
func (n *Node) Terminate() {
	n.down.begin()
	_ = n.proc.signal(syscall.SIGTERM)
}

// Pause stops the process with SIGSTOP.
func (n *Node) Pause() {
	n.down.begin()
	_ = n.proc.signal(syscall.SIGSTOP)
}

// Freeze is Pause for a caller on another goroutine. It waits until no thread of the process
// can run: each is stopped, or in an uninterruptible system call, such as a sync, and stops
// when that returns.
func (n *Node) Freeze() error {
	n.down.begin()
	if err := n.proc.signal(syscall.SIGSTOP); err != nil {
		return fmt.Errorf("%s: freezing: %w", n.Name, err)
	}
	return testkit.Poll(testkit.Timeout, func() error {
		states, err := n.threadStates()
		if err != nil {
			return err
		}
		if strings.Trim(states, "TtDZX") != "" {
			return fmt.Errorf("%s: freezing: its threads are in states %s", n.Name, states)
		}
		return nil
	})
}

// Resume continues a paused process. It counts as down until WaitReady.
func (n *Node) Resume() { _ = n.proc.signal(syscall.SIGCONT) }

// Running reports whether the process exists, even if it is paused.
func (n *Node) Running() bool { return n.proc != nil && n.proc.Running() }

// WaitExit waits until the process has ended by itself.
func (n *Node) WaitExit(t testing.TB) {
	t.Helper()
	if err := n.proc.wait(testkit.Timeout); err != nil {
		t.Fatalf("%s: %v", n.Name, err)
	}
}

// SetBinary sets the program for the next start.
func (n *Node) SetBinary(path string) { n.binary = path }

// Binary returns the program that the node runs.
func (n *Node) Binary() string { return n.binary }

// PID returns the process id of the current or the last run.
func (n *Node) PID() int { return n.proc.pid }

// Restart is Kill9 and Start.
func (n *Node) Restart() {
	n.t.Helper()
	n.Kill9()
	n.Start()
}

// WaitReady waits until /health/ready returns 200.
func (n *Node) WaitReady(d time.Duration) {
	n.t.Helper()
	if err := n.TryReady(d); err != nil {
		n.t.Fatal(err)
	}
}

// TryReady is WaitReady for a caller that handles the error, on any goroutine.
func (n *Node) TryReady(d time.Duration) error {
	err := testkit.Poll(d, func() error {
		if !n.Running() {
			return testkit.Permanent(fmt.Errorf("%s: the process has ended", n.Name))
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		a, err := n.Get(ctx, "/health/ready")
		if err != nil {
			return err
		}
		return a.Want(200)
	})
	if err != nil {
		return fmt.Errorf("%s is not ready: %w", n.Name, err)
	}
	n.down.end()
	return nil
}

// Log returns the end of the node's log, at most max bytes.
func (n *Node) Log(max int) string {
	b, _ := os.ReadFile(n.LogFile)
	if len(b) > max {
		b = b[len(b)-max:]
	}
	return string(b)
}

// crash matches the line with which the Go runtime ends a process.
var crash = regexp.MustCompile(`(?m)^(panic|fatal error): `)

// cleanup ends the process and, if the test failed, prints its log and keeps log and data.
func (n *Node) cleanup() {
	if n.proc != nil {
		if err := n.proc.Kill(); err != nil {
			n.t.Errorf("%s: cleaning up: %v", n.Name, err)
		}
	}
	n.CloseIdle()
	if !n.t.Failed() {
		return
	}
	n.t.Logf("---- %s (%s), end of its log ----\n%s", n.Name, n.HTTP, n.Log(6000))
	log := n.Log(64 << 20)
	if at := crash.FindStringIndex(log); at != nil { // the end of the log has only other goroutines
		n.t.Logf("---- %s crashed ----\n%.3000s", n.Name, log[at[0]:])
	}
	if keep := os.Getenv("KONSUL_TEST_KEEP"); keep != "" {
		name := filepath.Join(keep, strings.ReplaceAll(n.t.Name(), "/", "_")+"-"+n.Name)
		_ = os.MkdirAll(keep, 0o700)
		_ = os.WriteFile(name+".log", []byte(log), 0o600)
		_ = os.CopyFS(name+"-data", os.DirFS(n.DataDir))
	}
}

// MarkEnded records that the process has ended by itself, as expected. Its clients may get
// broken connections from then on, until WaitReady.
func (n *Node) MarkEnded() { n.down.since(n.proc.ended.Add(-time.Second)) } // its sockets close first

// MarkDown records that the test is about to disturb the node. Its clients may get broken
// connections until WaitReady.
func (n *Node) MarkDown() { n.down.begin() }
