package server

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
)

func TestMemoryModeWritesNothing(t *testing.T) {
	testkit.Long(t)
	t.Chdir(t.TempDir())
	n := start(t, append([]string{"KONSUL_PERSISTENCE_ENABLED=false"}, quickElection...))
	n.put("a", "b")
	require.Equal(t, "b", n.get("a"))
	n.stop()
	require.Contains(t, n.output.String(), "all data is in memory")
	entries, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestDataDirectoryOpenToOthersIsTightened(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.Chmod(dir, 0o755)) // whatever the umask is
	n := start(t, nil, "--data-dir="+dir)
	n.stop()
	info, err := os.Stat(dir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	require.Contains(t, n.output.String(), "other users could read the data directory")
}

func TestAPermissionErrorNamesTheUserAndTheDirectory(t *testing.T) {
	denied := explainOpen(&config.Result{Config: config.Default()}, &os.PathError{
		Op:   "mkdir",
		Path: "/srv/x",
		Err:  syscall.EACCES,
	})
	for _, want := range []string{"mkdir /srv/x: permission denied", "user ", "owner of ./data", "--data-dir"} {
		require.ErrorContains(t, denied, want)
	}
}
