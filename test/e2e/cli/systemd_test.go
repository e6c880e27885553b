//go:build e2e && linux

package cli_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The tests of this file play the part of systemd. deploy/test-package.sh uses the real one.

// notifySocket returns a socket for notifications, and the variable that names it.
func notifySocket(t *testing.T) (net.PacketConn, string) {
	t.Helper()
	socket, err := net.ListenPacket("unixgram", "@konsul-test-"+testkit.Port(t))
	require.NoError(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	return socket, "NOTIFY_SOCKET=" + socket.LocalAddr().String()
}

func nextNotification(t *testing.T, socket net.PacketConn) string {
	t.Helper()
	require.NoError(t, socket.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	message := make([]byte, 4096)
	n, _, err := socket.ReadFrom(message)
	require.NoError(t, err)
	return string(message[:n])
}

// daemon returns a command with only this variable, in an empty directory.
func daemon(t *testing.T, variable string, args ...string) *exec.Cmd {
	t.Helper()
	binary := harness.Binary(t, harness.Plain)
	cmd := exec.CommandContext(testkit.Context(t), binary, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{variable}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func TestAStartIsReportedOnlyIfTheAPIServes(t *testing.T) {
	t.Parallel()
	for name, argsFor := range map[string]func(port string) []string{
		"a node without a leader": func(port string) []string {
			return []string{
				"agent", "--port=" + port, "--raft-bind-addr=" + testkit.Addr(t),
				"--bootstrap-expect=3", "--join=" + testkit.Addr(t),
			}
		},
		"a host agent without servers": func(port string) []string {
			return []string{"host-agent", "--http-addr=127.0.0.1:" + port, "--servers=" + testkit.Addr(t)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			socket, variable := notifySocket(t)
			port := testkit.Port(t)

			// DNS is the last listener that a start opens.
			taken, err := net.Listen("tcp", testkit.Addr(t))
			require.NoError(t, err)
			defer taken.Close()
			failing := daemon(t, variable, append(argsFor(port), "--dns-addr="+taken.Addr().String())...)
			output, err := failing.CombinedOutput()
			require.EqualError(t, err, "exit status 1", "%s", output)
			_, err = socket.WriteTo([]byte("nothing"), socket.LocalAddr())
			require.NoError(t, err)
			require.Equal(t, "nothing", nextNotification(t, socket))

			cmd := daemon(t, variable, append(argsFor(port), "--dns-addr=")...)
			require.NoError(t, cmd.Start())
			defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
			require.Equal(t, "READY=1", nextNotification(t, socket))
			client := http.Client{Timeout: testkit.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
			resp, err := client.Get("http://127.0.0.1:" + port + "/health/live")
			require.NoError(t, err) // a host agent without servers responds with 503
			require.NoError(t, resp.Body.Close())
		})
	}
}

// A shell that systemd has started passes JOURNAL_STREAM on, even if it redirects standard error.
func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	create := func(name string) *os.File {
		file, err := os.Create(filepath.Join(dir, name))
		require.NoError(t, err)
		t.Cleanup(func() { _ = file.Close() })
		return file
	}
	journal, other := create("journal"), create("other")
	var stat syscall.Stat_t
	require.NoError(t, syscall.Stat(journal.Name(), &stat))
	for stderr, want := range map[*os.File]string{journal: "^<3>konsul: ", other: "^konsul: "} {
		cmd := daemon(t, fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino), "agent", "--port=many")
		cmd.Stderr = stderr
		require.EqualError(t, cmd.Run(), "exit status 2")
		text, err := os.ReadFile(stderr.Name())
		require.NoError(t, err)
		require.Regexp(t, want, string(text))
	}
}
