package harness

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
)

const importedPrefix = "app/keys/"

// LargeImport is a mistake to undo: an import that has overwritten keys and created as many, while
// a program writes.
type LargeImport struct {
	// Keys counts the imported keys, and Index names their change.
	Keys  int
	Index uint64

	cluster *Cluster
	program *Load
}

// ImportByMistake imports 200,000 keys over 100,000 others, or a few parts' worth with -short. The
// program continues until VerifyUndone. The cluster must have no tokens.
func (c *Cluster) ImportByMistake(t testing.TB) *LargeImport {
	t.Helper()
	testkit.Eventually(t, "a log format with large changes", func() error {
		var status wire.Status
		err := c.Nodes[0].Client.call(t.Context(), &status, "GET", "/cluster/status", nil)
		if err == nil && status.Format < logformat.V7 {
			err = fmt.Errorf("it is %d", status.Format)
		}
		return err
	})
	m := &LargeImport{Keys: testkit.Size(4_000, 200_000), cluster: c}
	m.importKeys(t, 2, "old")
	m.program = c.StartWriters("app/program", 1, 32)
	m.program.Run(t, 0)
	m.Index = m.importKeys(t, 1, "wrong")
	m.program.Run(t, 0)
	return m
}

func importedKey(i int) string { return fmt.Sprintf("%s%07d", importedPrefix, i) }

// importKeys imports every step-th key, and returns the name of the change.
func (m *LargeImport) importKeys(t testing.TB, step int, value string) uint64 {
	t.Helper()
	keys := map[string]string{}
	for i := 0; i < m.Keys; i += step {
		keys[importedKey(i)] = fmt.Sprint(value, i)
	}
	document, err := json.Marshal(map[string]map[string]string{"kv": keys})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "keys.json")
	require.NoError(t, os.WriteFile(file, document, 0o600))
	var result struct{ Indexes []uint64 }
	require.NoError(t, json.Unmarshal([]byte(m.Konsul(t, "import", "--json", file)), &result))
	require.Len(t, result.Indexes, 1)
	return result.Indexes[0]
}

// Konsul runs a command as the person who has made the mistake, and returns its standard output.
func (m *LargeImport) Konsul(t testing.TB, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), m.cluster.Nodes[0].Binary(), args...)
	cmd.Env = []string{"KONSUL_HTTP_ADDR=" + m.cluster.Addresses(), "KONSUL_AUTHOR=alice"}
	cmd.Stderr = &stderr
	start := time.Now()
	output, err := cmd.Output()
	require.NoError(t, err, "konsul %v: %s", args, &stderr)
	t.Logf("konsul %v took %.2f s", args, time.Since(start).Seconds())
	return string(output)
}

// VerifyUndone stops the program. It fails the test unless the keys are as before the import, and
// all nodes have the program's writes.
func (m *LargeImport) VerifyUndone(t testing.TB) {
	t.Helper()
	m.program.Stop()
	m.cluster.Verify(t, m.program.Ledger)
	entries, err := m.cluster.Nodes[0].Client.List(t.Context(), importedPrefix, "")
	require.NoError(t, err)
	require.Equal(t, m.Keys/2, len(entries))
	for i, e := range entries {
		require.Equal(t, importedKey(2*i), e.Key)
		require.Equal(t, fmt.Sprint("old", 2*i), string(e.Bytes()))
	}
}
