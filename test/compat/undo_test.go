//go:build e2e

package compat

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// writeLargeChanges gives a stopped node a finished large change, and one that a kill interrupts.
func writeLargeChanges(t *testing.T, n *harness.Node) {
	t.Helper()
	start := func(v harness.Variant, failpoints string) {
		n.SetBinary(harness.Binary(t, v))
		n.SetEnv("KONSUL_FAILPOINTS", failpoints)
		n.Start()
		n.WaitReady(testkit.Timeout)
	}
	start(harness.Failpoints, "change.after-part=kill")
	_, err := n.Post(testkit.Context(t), "/apply?prefix=parts/cut/", harness.LargeItems("parts/cut/", "v"))
	require.Error(t, err)
	n.WaitExit(t)
	start(harness.Plain, "")
	n.MustApplyLarge(t, "parts/whole/", "v")
	n.Stop()
}

// undoLargeChanges checks the changes of writeLargeChanges, if the fixture has them. It removes
// their keys, which checkState does not expect.
func (f fixture) undoLargeChanges(t *testing.T, n *harness.Node) {
	t.Helper()
	if slices.Contains([]string{"v0.1.0", "format-7", "format-7-heads"}, filepath.Base(filepath.Dir(string(f)))) {
		return
	}
	get(t, n.Client, "/kv/parts/whole/0", 200)
	rows := n.MustRows(t, "parts/")
	require.Len(t, rows, 2)
	for i, keys := range []int{harness.LargeKeys, command.MaxOps} {
		row, isCut := rows[i], i == 1
		require.Equal(t, keys, row.Keys)
		require.Equal(t, isCut, row.Unfinished)
		undo := n.MustUndo(t, row.Index)
		require.EqualValues(t, keys, undo.Deleted)
		require.Equal(t, isCut, undo.Unfinished)
	}
}

// undoStoredChanges undoes an update and a deletion that the fixture's history has.
func undoStoredChanges(t *testing.T, n *harness.Node) {
	t.Helper()
	for key, old := range map[string]string{"app/color": "blue", "app/deleted": "gone"} {
		n.MustUndo(t, n.MustRows(t, key)[0].Index)
		get(t, n.Client, "/kv/"+key, 200, `"value":"`+old+`"`)
	}
}

// undoOverRestored replaces the keys of a restored backup by a large change, and undoes it.
func undoOverRestored(t *testing.T, n *harness.Node) {
	t.Helper()
	testkit.Until(t, "the newest format", func() bool {
		var status struct{ Format uint32 }
		response, err := n.Get(testkit.Context(t), "/cluster/status")
		return err == nil && response.JSON(&status) == nil && status.Format == logformat.Newest
	})
	response, err := n.Post(testkit.Context(t), "/apply?prune=true&prefix=bulk/", harness.LargeItems("bulk/", "v"))
	require.NoError(t, err)
	require.NoError(t, response.Want(200))
	undo := n.MustUndo(t, n.MustRows(t, "bulk/")[0].Index)
	require.EqualValues(t, 2, undo.Restored)
	get(t, n.Client, "/kv?prefix=bulk/", 200, `["bulk/set","bulk/sum"]`)
	get(t, n.Client, "/kv/bulk/sum", 200, `"value":"5"`)
}
