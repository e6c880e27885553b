//go:build e2e

package rolling

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// largeChange has overwritten the value "old" of many keys.
type largeChange struct {
	prefix  string
	indexes []uint64
}

// applyLarge makes a large change through a node, and requires that every member has it as so many
// changes.
func applyLarge(t *testing.T, c *harness.Cluster, n *harness.Node, prefix string, changes int) largeChange {
	t.Helper()
	n.MustApplyLarge(t, prefix, "old")
	l := largeChange{prefix, n.MustApplyLarge(t, prefix, "new")}
	require.Len(t, l.indexes, changes)
	for _, member := range c.Nodes {
		rows := member.MustRows(t, prefix)
		require.Len(t, rows, 2*changes, member.Name)
		for i, index := range l.indexes {
			require.Equal(t, index, rows[changes-1-i].Name(), member.Name)
		}
		require.False(t, slices.ContainsFunc(rows, func(r harness.Row) bool { return r.Unfinished }), member.Name)
	}
	return l
}

// undo undoes each index through a node, and requires that every key is reverted exactly once.
func (l largeChange) undo(t *testing.T, n *harness.Node) {
	t.Helper()
	var reverted uint64
	for _, index := range slices.Backward(l.indexes) {
		result := n.MustUndo(t, index)
		require.Len(t, result.Indexes, 1)
		require.Zero(t, result.Unchanged, "the undo of %d has reached the keys of another index", index)
		reverted += result.Reverted
	}
	require.EqualValues(t, harness.LargeKeys, reverted)

	var plan struct{ Unchanged int }
	target := fmt.Sprint("/apply?dry_run=true&prefix=", l.prefix)
	response, err := n.Post(testkit.Context(t), target, harness.LargeItems(l.prefix, "old"))
	require.NoError(t, err)
	require.NoError(t, response.JSON(&plan))
	require.Equal(t, harness.LargeKeys, plan.Unchanged)
}
