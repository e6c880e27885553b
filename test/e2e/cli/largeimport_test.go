//go:build e2e && linux

package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestALargeImportIsOneRowAndOneUndo(t *testing.T) {
	harness.Parallel(t)
	mistake := harness.Start(t, harness.Options{Nodes: 3}).ImportByMistake(t)
	index := fmt.Sprint(mistake.Index)
	more := fmt.Sprintf("and %d more keys\n", mistake.Keys-5)
	readLog := func(flags ...string) (log string) {
		testkit.Until(t, "a page whose search a busy machine has not ended early", func() bool {
			log = mistake.Konsul(t, append([]string{"kv", "log"}, flags...)...)
			return !strings.Contains(log, "at least") && strings.Count(log, "by alice") >= 2
		})
		return log
	}

	log := readLog()
	require.Equal(t, 1, strings.Count(log, "change "+index+" "), log)
	require.Equal(t, 2, strings.Count(log, "by alice"), "one row for each import: %s", log)
	require.Contains(t, log, more)
	require.NotContains(t, log, "unfinished")

	shown := mistake.Konsul(t, "kv", "show", index)
	require.Equal(t, mistake.Keys, strings.Count(shown, "\n  +wrong"))
	require.Equal(t, mistake.Keys/2, strings.Count(shown, "\n  -old"))
	require.Zero(t, strings.Count(shown, "program"))

	require.Contains(t, mistake.Konsul(t, "kv", "undo", index), "change "+index+" is undone")
	mistake.VerifyUndone(t)

	undo := readLog("--author", "alice", "--limit", "2")
	require.Contains(t, undo, "undo of "+index+" ")
	require.Equal(t, 2, strings.Count(undo, more), "the undo and the import: %s", undo)
}
