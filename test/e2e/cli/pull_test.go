//go:build e2e && linux

package cli_test

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestPullEndsItsCommandOnSIGTERMAndTheNextPullRunsItAgain(test *testing.T) {
	test.Parallel()
	t := newLockTest(test)
	_, err := t.client.Put(t.ctx(), "app/a", []byte("1"))
	require.NoError(t, err)
	pull := func(flags ...string) *process {
		return t.start(append([]string{"kv", "pull", "--prefix=app/", "copy"}, flags...)...)
	}

	watch := pull("--watch", `--exec=sh -c 'trap "" TERM; echo $$ >child; exec sleep 3600' & wait`)
	child := strings.TrimSpace(t.file("child", "\n"))
	watch.signal(syscall.SIGTERM)
	watch.exit(0)
	require.Empty(t, watch.stderr.String())
	testkit.Until(t, "the end of the command's child", func() bool {
		commandLine, _ := os.ReadFile("/proc/" + child + "/cmdline")
		return len(commandLine) == 0
	})

	pull("--exec=kill -KILL $PPID").exit(-1)
	pull("--exec=cp copy/a seen").exit(0)
	t.file("seen", "1")
}

func TestPullWatchKeepsItsFilesInANewCluster(test *testing.T) {
	test.Parallel()
	t := newLockTest(test)
	_, err := t.client.Put(t.ctx(), "app/old", []byte("1"))
	require.NoError(t, err)
	watch := t.start("kv", "pull", "--prefix=app/", "copy", "--watch", "--prune", "--exec=ls copy | xargs >seen")
	t.file("seen", "old")

	t.node.Restart() // a node in memory starts as a new cluster
	t.node.WaitReady(testkit.Timeout)
	_, err = t.client.Put(t.ctx(), "app/new", []byte("2"))
	require.NoError(t, err)
	t.file("seen", "new old")
	watch.signal(syscall.SIGTERM)
	watch.exit(0, `from another cluster or prefix, so those without a key are kept: "old"`)
}
