package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cmd/konsul/internal/config"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestNodeWithoutConfigurationKeepsItsData(t *testing.T) {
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
	for _, want := range []string{"version=" + programVersion(), "api=" + strings.TrimPrefix(n.url, "http://"), "raft_advertised=127.0.0.1:",
		"id=banner-test", "data_dir=" + dir, "fsync before a write is acknowledged", "cluster_id=", "stopping: signal=terminated", "stopped"} {
		require.Contains(t, log, want)
	}
	require.NotContains(t, log, "[WARN]  konsul: ")
	require.NotContains(t, log, "[ERROR]")
}

func TestWarningsAboutWeakerPromises(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--persistence-sync-writes=false")
	n.stop()
	require.Contains(t, n.stderr.String(), "sync_writes is off")
	require.Contains(t, n.stderr.String(), "not a power cut")
}

func TestWarningsAboutAnOpenRaftPort(t *testing.T) {
	t.Parallel()
	n := start(t, []string{"KONSUL_TLS_INSECURE=true"}, "--data-dir="+t.TempDir(), "--raft-bind-addr=0.0.0.0:0", "--raft-advertise-addr=127.0.0.1:1")
	defer n.stop()
	n.logs(openWarning)
	require.Contains(t, n.body("/health"), openWarning)
	require.Contains(t, n.body("/metrics"), "\nkonsul_peer_plaintext_allowed 1\n")
}

func TestMemoryModeWritesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	n := start(t, append([]string{"KONSUL_PERSISTENCE_ENABLED=false"}, quickElection...))
	n.put("a", "b")
	require.Equal(t, "b", n.get("a"))
	n.stop()
	require.Contains(t, n.stderr.String(), "all data is in memory")
	entries, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestDataDirectoryOpenToOthersIsTightened(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.Chmod(dir, 0o755)) // whatever the umask is
	n := start(t, nil, "--data-dir="+dir)
	n.stop()
	info, err := os.Stat(dir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	require.Contains(t, n.stderr.String(), "other users could read the data directory")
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
	t.Parallel()
	dir := t.TempDir()
	first := start(t, nil, "--data-dir="+dir)
	second, _ := launch(t, nil, "--data-dir="+dir)
	require.Equal(t, 1, second.wait())
	require.Contains(t, second.stderr.String(), "--data-dir")
	require.Contains(t, second.stderr.String(), dir)
	first.stop()
}

// Connections can use half of the file descriptors, because the engine needs the others. Beyond
// that the longest idle ones are closed, and health checks and other clients are still served.
func TestConnectionsAreBounded(t *testing.T) {
	var was syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	few := was
	few.Cur = 600
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &few))
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was))
	addr := strings.TrimPrefix(n.url, "http://")
	for range 400 {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}
	for _, path := range []string{"/health/live", "/health/ready", "/services"} {
		resp, err := httpClient.Get(n.url + path)
		require.NoError(t, err, path)
		_ = resp.Body.Close()
		require.Equal(t, http.StatusOK, resp.StatusCode, path)
	}
	_, value, _ := strings.Cut(n.body("/metrics"), "\nkonsul_http_connections ")
	var open int
	_, err := fmt.Sscan(value, &open)
	require.NoError(t, err)
	require.LessOrEqual(t, open, 300+22, "half of the files, and a few more for health checks")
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
	// Under the race detector, bubble.Test would leave the nodes of all other tests one processor.
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := newLogger(config.Log{Level: "info"}, &out)
		for range 100 {
			log.Named("peer").Warn("connection refused")
		}
		require.Equal(t, 20, strings.Count(out.String(), "\n"))
	})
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

func TestWatchesEndAndRequestsFinishWhenTheNodeStops(t *testing.T) {
	t.Parallel()
	testkit.Perf(t)
	n := start(t, nil, "--data-dir="+t.TempDir())
	resp, err := httpClient.Get(n.url + "/watch?prefix=a")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	before := time.Now()
	n.stop()
	testkit.AtMost(t, "stop with an open watch", time.Since(before), 5*time.Second)
	require.NotContains(t, n.stderr.String(), "some requests were cut off")
}

// newTestAgent returns an agent for tests without the command line. Its node is in memory.
func newTestAgent(t *testing.T, started func(string)) *agent {
	t.Helper()
	cfg, err := config.Load(config.Input{})
	require.NoError(t, err)
	cfg.Persistence.Enabled = false
	cfg.HTTP.Port, cfg.Raft.BindAddr, cfg.DNS.Addr = 0, "127.0.0.1:0", ""
	return newAgent(cfg, nil, program{stderr: &testkit.Log{}, started: started})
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
	a.p.signals, a.sameSignal = signals, 0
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
	a.p.signals, a.sameSignal = signals, time.Hour
	require.NoError(t, a.run(context.Background()))
}

func TestStartErrorsSayWhatToDo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := start(t, nil, "--data-dir="+dir)
	defer first.stop()
	second, _ := launch(t, nil, "--data-dir="+dir)
	require.Equal(t, 1, second.wait())
	last := lastLine(second.stderr.String())
	require.Contains(t, last, "data directory is in use")
	require.Contains(t, last, "--data-dir")
	require.Equal(t, 1, strings.Count(strings.ToLower(last), "another konsul"), last)

	denied := explainPermission(&config.Result{Config: config.Default()}, &os.PathError{Op: "mkdir", Path: "/srv/x", Err: syscall.EACCES})
	for _, want := range []string{"mkdir /srv/x: permission denied", "user ", "owner of ./data", "--data-dir"} {
		require.ErrorContains(t, denied, want)
	}
}

// `kill PID; konsul` works as a restart, although the first node is still stopping when the second
// starts. The test is not parallel, because the stop must end within predecessorTimeout.
func TestARestartWaitsForTheStop(t *testing.T) {
	dir := t.TempDir()
	first := start(t, nil, "--data-dir="+dir)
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

// A node with data whose join addresses belong to another cluster reports that and accepts no
// writes, because they would be lost when it joins that cluster.
func TestANodeConfiguredToJoinAnotherClusterTakesNoWrites(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	there := start(t, nil, "--data-dir="+dir+"/there", "--persistence-backup-dir="+dir+"/b1")
	defer there.stop()
	own := start(t, nil, "--data-dir="+dir+"/own", "--persistence-backup-dir="+dir+"/b2")
	own.put("a", "kept")
	own.stop()
	own, started := launch(t, nil, "--data-dir="+dir+"/own", "--persistence-backup-dir="+dir+"/b2", "--join="+there.url)
	defer own.stop()
	own.url = "http://" + own.address(started)
	testkit.Until(t, "the warning about the join addresses", func() bool { return strings.Contains(own.body("/health/ready"), "correct the join addresses") })
	req, err := http.NewRequest(http.MethodPut, own.url+"/kv/a", strings.NewReader("lost"))
	require.NoError(t, err)
	resp, err := httpClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
	testkit.Until(t, "the old value", func() bool { return own.body("/kv/a?raw=true") == "kept" })
}
