package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const otherUser = 65534

func needsRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can write the files of another user")
	}
}

// filesOfRoot returns the paths in and below dir that belong to root.
func filesOfRoot(t *testing.T, dir string) (paths []string) {
	t.Helper()
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Sys().(*syscall.Stat_t).Uid == 0 {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func TestRootLeavesNoFilesInTheDirectoryOfAnotherUser(t *testing.T) {
	needsRoot(t)
	t.Parallel()
	home := t.TempDir()
	data, empty, saved := filepath.Join(home, "data"), filepath.Join(home, "empty"), filepath.Join(home, "a.snap")
	n := start(t, quickElection, "--data-dir="+data, "--persistence-backup-dir="+t.TempDir())
	code, _, stderr := command(t, nil, "backup", "save", saved, "--http-addr", n.url)
	require.Zero(t, code, stderr)
	n.stop()
	require.NoError(t, os.Mkdir(empty, 0o700))
	for _, path := range filesOfRoot(t, home) {
		require.NoError(t, os.Chown(path, otherUser, otherUser))
	}
	refused := func(dir string, args ...string) {
		t.Helper()
		before := filesOfRoot(t, home)
		code, _, stderr := command(t, nil, append(args, "--data-dir", dir)...)
		require.Equal(t, 1, code, "%v: %s", args, stderr)
		require.Contains(t, stderr, "sudo -u", args)
		require.Equal(t, before, filesOfRoot(t, home), args)
	}
	refused(data, "cluster", "recover", "--dry-run")
	refused(data, "cluster", "recover", "--yes")
	refused(data, "cluster", "recover", "--yes", "--skip", "3")
	refused(data, "cluster", "reset", "--yes", "--http-addr", n.url)
	refused(data, "acl", "bootstrap", "--reset")
	refused(data, "agent", "--port", takenPort(t), "--audit-file", filepath.Join(home, "audit.log"))
	refused(empty, "backup", "restore", saved)
	refused(filepath.Join(home, "new", "data"), "backup", "restore", saved)

	// A volume may belong to root, and the data that a reset has moved has no lock file.
	require.NoError(t, os.Chown(data, 0, 0))
	require.NoError(t, os.Remove(filepath.Join(data, "LOCK")))
	refused(data, "cluster", "recover", "--dry-run")
}
