//go:build e2e

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// busyWrites is enough for the last writes of a key to be noise, which omits its new values.
const busyWrites = 25

func busyValue(i int) string { return fmt.Sprint(i, strings.Repeat("busy", 250)) }

func writeNoise(t *testing.T, n *harness.Node) {
	t.Helper()
	for i := range busyWrites {
		send(t, n.Client, "PUT", "/kv/busy", busyValue(i))
	}
}

// undoNoise checks the changes of writeNoise, if the fixture has them. It removes their key, which
// checkState does not expect.
func (f fixture) undoNoise(t *testing.T, n *harness.Node) {
	t.Helper()
	earlier := []string{"v0.1.0", "format-7", "format-7-heads", "format-7-parts"}
	if slices.Contains(earlier, filepath.Base(filepath.Dir(string(f)))) {
		return
	}
	get(t, n.Client, "/kv/busy?raw=true", 200, busyValue(busyWrites-1))
	last, err := n.Read(testkit.Context(t), "busy", "")
	require.NoError(t, err)
	// The engine has the value of the last change, and that change has the value of the one before.
	get(t, n.Client, fmt.Sprintf("/diff?from=%d&to=%d&values=true", last.ModifyIndex-2, last.ModifyIndex-1), 200,
		busyValue(busyWrites-3), busyValue(busyWrites-2))
	n.MustUndo(t, last.ModifyIndex)
	get(t, n.Client, "/kv/busy?raw=true", 200, busyValue(busyWrites-2))
	send(t, n.Client, "DELETE", "/kv/busy", "")
}
