package kvdir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// On a file system that ignores case, "DB" exists although the scan has found only "db". Entries
// that appear after the scan have the same effect on any file system. The other tests of this
// package need a node, and are in cmd/konsul.
func TestACommitTakesNoNameThatTheScanHasNotFound(t *testing.T) {
	path := t.TempDir()
	d, err := New(path, nil, Options{Prefix: "app/", Mode: 0o600})
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.open())
	entries := map[string]client.Entry{"app/DB": {}, "app/DIR/key": {}, "app/other": {}}
	u := &update{Dir: d, state: client.PrefixState{Entries: entries}}
	require.NoError(t, u.plan(t.Context()))

	require.NoError(t, os.WriteFile(filepath.Join(path, "DB"), []byte("of another key"), 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(path, "DIR"), 0o700))
	require.NoError(t, u.write(t.Context()))
	require.Equal(t, map[string]error{"DB": errNameTaken, "DIR/key": errNameTaken}, u.skipped)
	content, err := os.ReadFile(filepath.Join(path, "DB"))
	require.NoError(t, err)
	require.Equal(t, "of another key", string(content))
	require.NoFileExists(t, filepath.Join(path, "DIR", "key"))
	require.FileExists(t, filepath.Join(path, "other"))
}
