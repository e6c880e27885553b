package kvdir

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/testkit"
)

// An attacker keeps exchanging a directory with a link to a hidden directory, and with a FIFO.
func TestALinkThatReplacesADirectoryIsNotFollowed(t *testing.T) {
	testkit.Long(t)
	path := t.TempDir()
	in := func(name string) string { return filepath.Join(path, name) }
	require.NoError(t, os.Mkdir(in("sub"), 0o700))
	require.NoError(t, os.MkdirAll(in(".git/hooks"), 0o700))
	require.NoError(t, os.Symlink(".git", in("link")))
	require.NoError(t, unix.Mkfifo(in("fifo"), 0o600))
	root, err := openFolder(path)
	require.NoError(t, err)
	defer root.close()

	var attacker sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer attacker.Wait()
	defer cancel()
	attacker.Go(func() {
		for ctx.Err() == nil {
			for _, other := range []string{"link", "link", "fifo", "fifo"} {
				unix.Renameat2(unix.AT_FDCWD, in("sub"), unix.AT_FDCWD, in(other), unix.RENAME_EXCHANGE)
			}
		}
	})
	for range 300_000 {
		dirs := newCursor(root)
		_, err := dirs.at("sub/hooks")
		dirs.close()
		require.Error(t, err, "a directory in .git was opened")
	}
}
