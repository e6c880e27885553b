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

// The commit fails at its last name, because the directory for it is gone.
func TestAFailedCommitRemovesWhatItHasAdded(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(path, "z"), 0o700))
	d, err := New(path, nil, Options{Prefix: "app/", Mode: 0o600})
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.open())
	d.state.Entries = map[string]client.Entry{"app/a": {}, "app/b/c/d": {}, "app/b/e": {}, "app/z/key": {}}
	u := &update{Dir: d}
	require.NoError(t, u.plan(t.Context()))

	require.NoError(t, os.Remove(filepath.Join(path, "z")))
	require.ErrorIs(t, u.write(t.Context()), os.ErrNotExist)
	require.Zero(t, u.written)
	entries, err := os.ReadDir(path)
	require.NoError(t, err)
	require.Len(t, entries, 1, "only the metadata")
}

// On a file system that ignores case, "DB" exists although the scan has found only "db". Entries
// that appear after the scan have the same effect on any file system. The tests that need a node
// are in cmd/konsul.
func TestACommitTakesNoNameThatTheScanHasNotFound(t *testing.T) {
	path := t.TempDir()
	d, err := New(path, nil, Options{Prefix: "app/", Mode: 0o600})
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.open())
	entries := map[string]client.Entry{"app/DB": {}, "app/DIR/key": {}, "app/other": {}}
	d.state = client.PrefixState{Entries: entries}
	u := &update{Dir: d}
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
