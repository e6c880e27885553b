package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	stdlog "log" //nolint:depguard // as a library does
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
)

func TestNodeWithoutConfigurationKeepsItsData(t *testing.T) {
	testkit.Long(t)
	t.Chdir(t.TempDir())
	first := start(t, nil)
	first.put("greeting", "hello")
	require.Equal(t, "hello", first.get("greeting"))
	info, err := os.Stat("data")
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	first.stop()

	second := start(t, quickElection)
	require.Equal(t, "hello", second.get("greeting"))
	second.put("greeting", "again")
	second.cancel() // ends like a signal
	require.Equal(t, 0, second.wait())

	third := start(t, quickElection)
	require.Equal(t, "again", third.get("greeting"))
	third.stop()
}

func TestBannerSaysWhoWhereAndHowDurable(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	n := start(t, nil, "--data-dir="+dir, "--node-id=banner-test")
	n.stop()
	log := n.stderr.String()
	for _, want := range []string{
		"version=" + programVersion(), "api=" + strings.TrimPrefix(n.url, "http://"), "raft_advertised=127.0.0.1:",
		"id=banner-test", "data_dir=" +
			dir, "fsync before a write is acknowledged", "cluster_id=", "stopping: signal=terminated", "stopped",
	} {
		require.Contains(t, log, want)
	}
	require.NotContains(t, log, "[WARN]  konsul: ")
	require.NotContains(t, log, "[ERROR]")
}

func TestDirectoryOfOthersIsLeftAlone(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "home")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.Chmod(dir, 0o755)) // whatever the umask is
	require.NoError(t, os.WriteFile(filepath.Join(dir, "thesis.tex"), nil, 0o600))
	n, _ := launch(t, nil, "--data-dir="+dir)
	require.Equal(t, 2, n.wait())
	require.Contains(t, n.stderr.String(), "thesis.tex")
	require.Contains(t, execute(t, "", "--print-config", "--data-dir="+dir).stderr, "thesis.tex")
	info, err := os.Stat(dir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o755), info.Mode().Perm())
}

// After `konsul cluster reset` the directory only has the old data, and possibly its old mode. The
// next start must accept it.
func TestDirectoryOpenToOthersAfterAReset(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	moving := filepath.Join(dir, "damaged-20260102-030405.moving")
	require.NoError(t, os.MkdirAll(filepath.Join(moving, "raft"), 0o755))
	n, _ := launch(t, nil, "--data-dir="+dir)
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(), "konsul cluster reset")
	require.NoError(t, os.Rename(moving, strings.TrimSuffix(moving, ".moving")))
	require.NoError(t, os.Chmod(dir, 0o755))
	start(t, nil, "--data-dir="+dir).stop()
}

func TestOneNodePerDataDirectory(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	first := start(t, nil, "--data-dir="+dir)
	second, _ := launch(t, nil, "--data-dir="+dir)
	require.Equal(t, 1, second.wait())
	last := lastLine(second.stderr.String())
	require.Contains(t, last, "data directory is in use")
	require.Contains(t, last, "--data-dir")
	require.Equal(t, 1, strings.Count(strings.ToLower(last), "another konsul"), last)
	require.Contains(t, second.stderr.String(), dir)
	first.stop()
}

func TestJSONLogIsJSON(t *testing.T) {
	t.Parallel()
	n := start(t, []string{"KONSUL_LOG_FORMAT=json"}, "--data-dir="+t.TempDir())
	n.stop()
	for line := range strings.SplitSeq(strings.TrimSpace(n.stderr.String()), "\n") {
		require.True(t, json.Valid([]byte(line)), line)
	}
}

func TestTheLogOmitsRepeatedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		output := newLogOutput(program{stderr: &out})
		log := output.logger(config.Log{Level: "info"})
		for range 100 {
			log.Named("peer").Warn("connection refused")
		}
		output.queue.Flush()
		require.Equal(t, 20, strings.Count(out.String(), "\n"))
	})
}

func TestTheLogHasTheLastLineOfALibraryThatExits(t *testing.T) {
	if os.Getenv(inChild) != "" {
		newLogOutput(program{stderr: os.Stderr}).logger(config.Log{Level: "error"})
		stdlog.Fatalf("assertion %d failed", 7)
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), inChild+"=1", "GOMAXPROCS=1")
	out, err := child.CombinedOutput()
	require.EqualError(t, err, "exit status 1")
	require.Contains(t, string(out), "assertion 7 failed")
}

func TestHangupReadsTheLogLevelAgain(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "konsul.yaml")
	require.NoError(t, os.WriteFile(file, []byte("log: {level: info}"), 0o600))
	n := start(t, nil, "--config="+file, "--data-dir="+t.TempDir())
	require.NotContains(t, n.stderr.String(), "[DEBUG]")

	require.NoError(t, os.WriteFile(file, []byte("log: {level: debug}\nhttp: {host: 127.0.0.2}"), 0o600))
	n.signals <- syscall.SIGHUP
	n.logs("configuration reloaded: log_level=debug")
	n.logs("a changed option needs a restart to take effect: option=http.host")

	require.NoError(t, os.WriteFile(file, []byte("log: {levl: debug}"), 0o600))
	n.signals <- syscall.SIGHUP
	n.logs("reloading the configuration failed; keeping the old one")
	n.put("still", "here")
	n.stop()
	require.Contains(t, n.stderr.String(), "[DEBUG]")
}

func (n *testNode) logs(want string) {
	n.t.Helper()
	testkit.Until(n.t, "the log line "+want, func() bool { return strings.Contains(n.stderr.String(), want) })
}

// newTestAgent returns an agent for tests without the command line. Its node is in memory.
func newTestAgent(t *testing.T, started func(string)) *agent {
	t.Helper()
	cfg, err := config.Load(config.Input{})
	require.NoError(t, err)
	cfg.Persistence.Enabled = false
	cfg.HTTP.Port, cfg.Raft.BindAddr, cfg.DNS.Addr = 0, "127.0.0.1:0", ""
	p := program{stderr: &testkit.Log{}, started: started}
	return newAgent(cfg, nil, p, newLogOutput(p))
}

func TestFatalErrorOfTheStateMachineEndsTheProgram(t *testing.T) {
	if os.Getenv(inChild) == "" { // after a fatal error only the end of the process stops the node
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout="+testkit.Timeout.String(),
			"-test.gocoverdir="+flag.Lookup("test.gocoverdir").Value.String())
		child.Env = append(os.Environ(), inChild+"=1")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	started := make(chan string, 1)
	a := newTestAgent(t, func(addr string) { started <- addr })
	ended := make(chan error, 1)
	go func() { ended <- a.run(t.Context()) }()
	<-started
	go a.die(errors.New("entry 7 cannot be applied"))
	require.ErrorContains(t, <-ended, "fatal: this node cannot continue: entry 7 cannot be applied")
}

func TestSecondSignalEndsAtOnce(t *testing.T) {
	t.Parallel()
	signals := make(chan os.Signal, 2)
	a := newTestAgent(t, func(string) {
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		<-t.Context().Done() // a node that does not stop during the test
	})
	a.p.signals, a.signalDebounce = signals, 0
	require.ErrorContains(t, a.run(context.Background()), "received a second signal (terminated); exiting immediately")
}

// timeout(1) signals its child and then the complete group.
func TestTheSameSignalTwiceStopsAsOnce(t *testing.T) {
	t.Parallel()
	signals := make(chan os.Signal, 3)
	a := newTestAgent(t, func(string) {
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		signals <- syscall.SIGINT
	})
	a.p.signals, a.signalDebounce = signals, time.Hour
	require.NoError(t, a.run(context.Background()))
}

// `kill PID; konsul` works as a restart, although the first node is still stopping when the second
// starts. The test is not parallel, because the stop must end within predecessorTimeout.
func TestARestartWaitsForTheStop(t *testing.T) {
	dir := t.TempDir()
	first := start(t, quickElection, "--data-dir="+dir)
	first.put("a", "1")
	second, started := launch(t, nil, "--data-dir="+dir)
	second.logs("waiting for the node")
	first.stop()
	second.address(started)
	second.stop()
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}
