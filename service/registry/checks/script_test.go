//go:build unix

package checks

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

func runScript(ctx context.Context, args ...string) result {
	return newProber().run(ctx, &record.Check{Kind: record.Check_SCRIPT, Args: args})
}

func TestScriptResults(t *testing.T) {
	for _, name := range []string{
		"KONSUL_TOKEN", "KONSUL_TOKEN_FILE", "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE", "KONSUL_OTHER",
		"NOTIFY_SOCKET",
	} {
		t.Setenv(name, "marker")
	}
	for script, want := range map[string]result{
		"echo out; echo err >&2": {status: record.Status_PASSING, output: "out\nerr\n"},
		`printf '\377'; exit 1`:  {status: record.Status_WARNING, output: "\uFFFD"},
		"exit 2":                 {status: record.Status_CRITICAL, output: "running sh: exit status 2"},
		"kill -9 $$":             {status: record.Status_CRITICAL, output: "running sh: signal: killed"},
		"env | grep '=marker$'":  {status: record.Status_PASSING, output: "KONSUL_OTHER=marker\n"},
		"printf '%0200000d' 0":   {status: record.Status_PASSING, output: strings.Repeat("0", command.MaxCheckOutput)},
	} {
		require.Equal(t, want, runScript(testkit.Context(t), "sh", "-c", script), script)
	}
	require.Equal(t, "$HOME; *\n", runScript(testkit.Context(t), "echo", "$HOME;", "*").output, "no shell")

	missing := runScript(testkit.Context(t), "/no/such/program", "secret")
	require.Equal(t, record.Status_CRITICAL, missing.status)
	require.Contains(t, missing.output, "no such file")
	require.NotContains(t, missing.output, "secret")
}

func TestScriptIsKilledWithItsChildren(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	require.NoError(t, syscall.Mkfifo(fifo, 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan result, 1)
	go func() { done <- runScript(ctx, "sh", "-c", `echo begun; sleep 600 >"$0" & wait`, fifo) }()
	child, err := os.Open(fifo) // blocks until the child has opened the other end
	require.NoError(t, err)
	defer func() { _ = child.Close() }()
	cancel()
	require.Equal(t, result{record.Status_CRITICAL, "running sh: killed at the check's timeout: begun", true}, <-done)
	_ = child.SetReadDeadline(time.Now().Add(testkit.Timeout)) // macOS has no deadlines for a FIFO
	_, err = io.ReadAll(child)
	require.NoError(t, err, "the child is still running")
}

func TestScriptDoesNotWaitForAChildWithItsPipe(t *testing.T) {
	ctx := testkit.Context(t)
	res := runScript(ctx, "sh", "-c", "sleep 600 & printf $!")
	pid, err := strconv.Atoi(res.output)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	require.NoError(t, ctx.Err())
	require.Equal(t, record.Status_PASSING, res.status)
}
