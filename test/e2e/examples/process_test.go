//go:build e2e

package examples

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// module is the directory of the examples.
const module = "../../../examples"

// build compiles an example and returns the path of the program.
func build(t *testing.T, name string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), name)
	out, err := exec.Command("go", "-C", module, "build", "-ldflags=-s", "-o", program, "./"+name).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

// example is a program and a cluster of three nodes.
type example struct {
	t       *testing.T
	program string
	// leader is first in addresses, so its kill also breaks the program's connections.
	leader    *harness.Node
	addresses []string
	client    *client.Client
}

func newExample(t *testing.T, name string) *example {
	t.Helper()
	program := build(t, name)
	nodes := harness.Start(t, harness.Options{Nodes: 3})
	leader := nodes.Leader()
	follower := nodes.Other(leader)
	addresses := []string{leader.HTTP, follower.HTTP, nodes.Other(leader, follower).HTTP}
	c, err := client.New(client.Config{Addresses: addresses, AutoIdempotency: true})
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return &example{t: t, program: program, leader: leader, addresses: addresses, client: c}
}

// start runs the program against the cluster.
func (e *example) start(args ...string) *process {
	e.t.Helper()
	argv := append([]string{e.program}, args...)
	return start(e.t, e.t.TempDir(), []string{"KONSUL_HTTP_ADDR=" + strings.Join(e.addresses, ",")}, argv...)
}

// process is one run of a program. It ends with the test.
type process struct {
	*harness.Process
	t      *testing.T
	output string // the path of a file
}

func start(t *testing.T, dir string, env []string, argv ...string) *process {
	t.Helper()
	output := filepath.Join(t.TempDir(), "output")
	started, err := harness.StartProcess(argv, env, dir, output)
	require.NoError(t, err)
	p := &process{Process: started, t: t, output: output}
	t.Cleanup(func() {
		require.NoError(t, p.Kill())
		if t.Failed() {
			t.Logf("the output of %s:\n%s", argv, strings.Join(p.lines(""), "\n"))
		}
	})
	return p
}

// lines returns the complete lines of the output that contain a text.
func (p *process) lines(text string) (found []string) {
	p.t.Helper()
	output, err := os.ReadFile(p.output)
	require.NoError(p.t, err)
	for line := range strings.Lines(string(output)) {
		line, complete := strings.CutSuffix(line, "\n")
		if complete && strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// until waits for a condition. The process must keep running meanwhile.
func (p *process) until(what string, done func() bool) {
	p.t.Helper()
	testkit.Until(p.t, what, func() bool {
		require.True(p.t, p.Running(), "the process has ended before %s", what)
		return done()
	})
}

// await waits for a line that contains a text.
func (p *process) await(text string) {
	p.t.Helper()
	p.until("a line with "+text, func() bool { return len(p.lines(text)) > 0 })
}

func (p *process) signal(sig syscall.Signal) {
	p.t.Helper()
	require.NoError(p.t, syscall.Kill(p.PID(), sig))
}

// stop sends SIGTERM, and requires a clean exit.
func (p *process) stop() {
	p.t.Helper()
	require.NoError(p.t, p.Terminate(testkit.Timeout))
	require.Zero(p.t, p.ExitCode())
}
