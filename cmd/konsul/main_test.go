package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// inChild is set in the environment of a test that runs in a process of its own.
const inChild = "KONSUL_TEST_IN_CHILD"

// Tests that start a process are serial: until its exec a child has the file locks of other tests.
func TestMain(m *testing.M) {
	if os.Getenv(inChild) != "" {
		os.Exit(m.Run())
	}
	os.Setenv("GOMAXPROCS", "set") // otherwise a host agent limits the processors of all tests
	testkit.MostlyWaiting()
	testkit.Main(m)
}

// quickElection shortens the start of a node in serial tests. It is too short for a node with
// peers.
var quickElection = []string{
	"KONSUL_RAFT_HEARTBEAT_TIMEOUT=100ms", "KONSUL_RAFT_ELECTION_TIMEOUT=100ms",
}

// testNode is the complete program, running in this process.
type testNode struct {
	t       *testing.T
	url     string
	signals chan os.Signal
	exit    chan int
	stderr  *testkit.Log
	cancel  context.CancelFunc
	// http has its own transport, so that the test can close its connections. A node that stops
	// would wait half a second for them.
	http *http.Client
}

// launch runs the program on free ports and without DNS, unless args say otherwise. It does not
// wait.
func launch(t *testing.T, env []string, args ...string) (*testNode, <-chan string) {
	t.Helper()
	for option, value := range map[string]string{
		"--port=":           "0",
		"--raft-bind-addr=": testkit.Addr(t),
		"--dns-addr=":       "",
	} {
		if !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, option) }) {
			args = append([]string{option + value}, args...)
		}
	}
	return launchProgram(t, env, args...)
}

// launchProgram runs the program with exactly these arguments. It does not wait.
func launchProgram(t *testing.T, env []string, args ...string) (*testNode, <-chan string) {
	t.Helper()
	n := &testNode{t: t, signals: make(chan os.Signal, 4), exit: make(chan int, 1), stderr: &testkit.Log{}}
	started := make(chan string, 1)
	ctx, cancel := context.WithCancel(context.Background())
	n.http = &http.Client{Transport: &http.Transport{}}
	n.cancel = func() {
		n.http.CloseIdleConnections()
		cancel()
	}
	p := program{
		stdin: strings.NewReader(""), stdout: io.Discard, stderr: n.stderr, env: env, signals: n.signals,
		started: func(addr string) { started <- addr },
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		n.exit <- run(ctx, args, p, func() {})
	}()
	t.Cleanup(func() {
		n.cancel()
		<-ended // a node that stops writes to its directory, which is removed next
		if t.Failed() {
			t.Logf("log of the node:\n%s", n.stderr)
		}
	})
	return n, started
}

// start launches the program and waits until its API is ready.
func start(t *testing.T, env []string, args ...string) *testNode {
	t.Helper()
	n, started := launch(t, env, args...)
	n.url = "http://" + n.address(started)
	testkit.Until(t, "the node to be ready", func() bool {
		resp, err := n.http.Get(n.url + "/health/ready")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	return n
}

// address waits until a node that was launched serves, and returns the address of its API.
func (n *testNode) address(started <-chan string) (addr string) {
	n.t.Helper()
	select {
	case addr = <-started:
	case code := <-n.exit:
		n.t.Fatalf("the node ended with status %d", code)
	case <-time.After(testkit.Timeout):
		n.t.Fatal("the node did not start")
	}
	return addr
}

func (n *testNode) put(key, value string) {
	n.t.Helper()
	req, err := http.NewRequest(http.MethodPut, n.url+"/kv/"+key, strings.NewReader(value))
	require.NoError(n.t, err)
	resp, err := n.http.Do(req)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	require.Equal(n.t, http.StatusOK, resp.StatusCode)
}

func (n *testNode) get(key string) string {
	n.t.Helper()
	return n.body("/kv/" + key + "?raw=true")
}

func (n *testNode) body(path string) string {
	n.t.Helper()
	resp, err := n.http.Get(n.url + path)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	return string(body)
}

// wait returns the exit status.
func (n *testNode) wait() int {
	n.t.Helper()
	select {
	case code := <-n.exit:
		return code
	case <-time.After(testkit.Timeout):
		n.t.Fatalf("the node did not end:\n%s", n.stderr)
		return -1
	}
}

// stop stops the node with SIGTERM, like a service manager.
func (n *testNode) stop() {
	n.t.Helper()
	n.http.CloseIdleConnections()
	n.signals <- syscall.SIGTERM
	require.Equal(n.t, 0, n.wait(), "exit status after SIGTERM:\n%s", n.stderr)
}

// command runs a command that ends by itself.
func command(t *testing.T, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = run(t.Context(), args,
		program{stdin: strings.NewReader(""), stdout: &out, stderr: &errs, env: env}, func() {})
	return code, out.String(), errs.String()
}

// outcome is the result of a command.
type outcome struct {
	code           int
	stdout, stderr string
}

// execute is command with an input.
func execute(t *testing.T, stdin string, args ...string) outcome {
	t.Helper()
	var stdout, stderr strings.Builder
	p := program{stdin: strings.NewReader(stdin), stdout: &stdout, stderr: &stderr}
	code := run(testkit.Context(t), args, p, func() {})
	return outcome{code, stdout.String(), stderr.String()}
}

func (o outcome) check(t *testing.T, code int, stdout string) {
	t.Helper()
	require.Equal(t, code, o.code, o.stderr)
	require.Equal(t, stdout, o.stdout)
}

// takenPort returns a port that is in use until the test ends.
func takenPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	_, port, err := net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)
	return port
}

func TestWrongUsageExitsWith2(t *testing.T) {
	for _, c := range []struct {
		name string
		env  []string
		args []string
		want string
	}{
		{
			"unknown command", nil, []string{"agnet"},
			"konsul: unknown command \"agnet\", did you mean `konsul agent`? (see konsul --help)\n",
		},
		{"command of a group", nil, []string{"get", "a"}, "did you mean `konsul kv get`?"},
		{
			"flag before an unknown command", nil, []string{"members", "--json"},
			`"error":"unknown command \"members\", did you mean ` + "`konsul cluster peers`?",
		},
		{"unknown flag", nil, []string{"--prot=1"}, "--prot, did you mean --port?"},
		{"underscore", nil, []string{"--data_dir=x"}, "did you mean --data-dir?"},
		{"health of several", nil, []string{"health", "--http-addr", "a.test,b.test"}, "choose one with --http-addr"},
		{"unknown flag of the agent", nil, []string{"agent", "--prot=1"}, "--prot"},
		{"argument for the agent", nil, []string{"agent", "now"}, "now"},
		{"reset of nothing", nil, []string{"cluster", "reset", "--http-addr", "a.test"}, "--data-dir is required"},
		{
			"reset that asks nobody", nil,
			[]string{"cluster", "reset", "--data-dir", "/nonexistent", "--http-addr", ", "}, "--http-addr is required",
		},
		{
			"reset with a bad address", nil,
			[]string{"cluster", "reset", "--data-dir", "/nonexistent", "--http-addr", "ftp://a"}, "ftp://a",
		},
		{
			"reset without time", nil,
			[]string{"cluster", "reset", "--data-dir", "/nonexistent", "--http-addr", "a.test", "--timeout", "0"},
			"--timeout",
		},
		{
			"skip of no entry", nil,
			[]string{"cluster", "recover", "--data-dir", "/nonexistent", "--skip", "0"}, "above 0",
		},
		{
			"recover that asks", nil,
			[]string{"cluster", "recover", "--data-dir", "/nonexistent", "--http-addr", "a.test"},
			"--http-addr does not apply to this command",
		},
		{"bad value", nil, []string{"--port=many"}, "http.port (flag --port)"},
		{"bad environment", []string{"KONSUL_PROT=1"}, nil, "did you mean KONSUL_PORT?"},
		{"missing file", nil, []string{"--config=/nonexistent.yaml"}, "/nonexistent.yaml"},
		{
			"what the engine refuses", nil, []string{"--persistence-badger-memtable-size=1MB"},
			"persistence.badger.memtable_size",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, stdout, stderr := command(t, c.env, c.args...)
			require.Equal(t, 2, code, stderr)
			require.Empty(t, stdout)
			require.Contains(t, stderr, c.want)
		})
	}
}

func TestPrintConfigShowsSources(t *testing.T) {
	for _, agent := range [][]string{nil, {"agent"}} {
		code, stdout, stderr := command(t, []string{"KONSUL_LOG_LEVEL=warn"},
			append(agent, "--port=7777", "--print-config")...)
		require.Equal(t, 0, code, stderr)
		require.Regexp(t, `port: 7777\s+# flag --port`, stdout)
		require.Regexp(t, `level: "warn"\s+# environment KONSUL_LOG_LEVEL`, stdout)
		require.Regexp(t, `data_dir: "./data"\s+# default`, stdout)
	}
}

func TestVersionAndHelp(t *testing.T) {
	code, stdout, _ := command(t, nil, "version")
	require.Equal(t, 0, code)
	require.Contains(t, stdout, programVersion())
	code, stdout, _ = command(t, nil, "--version")
	require.Equal(t, 0, code)
	require.Equal(t, "konsul "+programVersion()+"\n", stdout)
	for _, c := range [][]string{{"--help"}, {"agent", "--help"}, {"health", "--help"}} {
		_, stdout, _ = command(t, nil, c...)
		require.Contains(t, stdout, "Examples:", c)
	}
	code, stdout, _ = command(t, nil, "__complete", "--log-level", "")
	require.Equal(t, 0, code)
	require.Contains(t, stdout, "trace\ndebug\n")
	code, stdout, _ = command(t, nil, "--help")
	require.Equal(t, 0, code)
	require.Contains(t, stdout, "--data-dir")
	require.NotContains(t, stdout, "--raft-commit-timeout", "the short help lists what is needed every day")
	code, stdout, _ = command(t, nil, "agent", "--help")
	require.Equal(t, 0, code)
	require.Contains(t, stdout, "--raft-commit-timeout")
	require.Contains(t, stdout, "[KONSUL_RAFT_COMMIT_TIMEOUT]")
}

func TestHealthCommand(t *testing.T) {
	t.Parallel()
	code, _, stderr := command(t, nil, "health", "--http-addr", testkit.Addr(t))
	require.Equal(t, 1, code)
	require.Contains(t, stderr, "not ready")
	n := start(t, nil, "--data-dir="+t.TempDir())
	code, stdout, stderr := command(t, nil, "health", "--timeout=1m", "--http-addr", n.url)
	require.Equal(t, 0, code, stderr)
	require.Equal(t, "ready\n", stdout)
	n.stop()
}

// A container's health check finds a node whose port comes from a flag, and does not need a leader.
func TestHealthOfANodeWithoutALeader(t *testing.T) {
	testkit.Long(t)
	dir := t.TempDir()
	n, started := launch(t, nil, "--data-dir="+dir, "--raft-bootstrap-expect=2", "--raft-join="+testkit.Addr(t))
	defer n.stop()
	n.address(started)
	withoutAddress(t)
	t.Setenv("KONSUL_DATA_DIR", dir)
	testkit.Until(t, "the node to be alive", func() bool {
		code, stdout, _ := command(t, nil, "health", "--live")
		return code == 0 && stdout == "alive\n"
	})
	code, _, stderr := command(t, nil, "health")
	require.Equal(t, 1, code)
	require.Contains(t, stderr, "not ready")
}

// In a container the health check only has the environment of the node.
func TestHealthCommandGoesByTheNodesEnvironment(t *testing.T) {
	for _, c := range []struct{ addr, host, port, want string }{
		{"", "", "", "127.0.0.1:8500"},
		{"", "", "8600", "127.0.0.1:8600"},
		{"", "10.0.0.1", "", "10.0.0.1:8500"},
		{"", "0.0.0.0", "8600", "127.0.0.1:8600"},
		{"", "::", "8600", "127.0.0.1:8600"},
		{"", "fd00::1", "8600", "[fd00::1]:8600"},
		{"", "node1.example", "8600", "node1.example:8600"},
		{"http://a:1", "10.0.0.1", "8600", "http://a:1"},
	} {
		t.Setenv("KONSUL_HTTP_ADDR", c.addr)
		t.Setenv("KONSUL_HOST", c.host)
		t.Setenv("KONSUL_PORT", c.port)
		addr := healthAddr(t, healthTarget{})
		require.Equal(t, c.want, addr, c)
		addr = healthAddr(t, healthTarget{addr: "flag:1"})
		require.Equal(t, "flag:1", addr)
	}
	t.Setenv("KONSUL_HTTP_ADDR", "")
	t.Setenv("KONSUL_HOST", "0.0.0.0")
	t.Setenv("KONSUL_PORT", "tcp://10.0.0.1:80")
	addr := healthAddr(t, healthTarget{})
	require.Equal(t, "127.0.0.1:8500", addr, "beside a Kubernetes Service named konsul")
}

func TestPortsInUseNameTheOption(t *testing.T) {
	t.Parallel()
	port := takenPort(t)
	n, _ := launch(t, nil, "--data-dir="+t.TempDir(), "--port="+port)
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(),
		fmt.Sprintf("address 127.0.0.1:%s for the API is in use by another process", port))
	require.Contains(t, n.stderr.String(), "http.port")

	n, _ = launch(t, nil, "--data-dir="+t.TempDir(), "--port=0", "--raft-bind-addr=127.0.0.1:"+port)
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(),
		fmt.Sprintf("address 127.0.0.1:%s for Raft is in use by another process", port))
	require.Contains(t, n.stderr.String(), "raft.bind_addr")
}
