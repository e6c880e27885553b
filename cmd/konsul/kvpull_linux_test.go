package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPullWritesThroughNoLink(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	in := func(name string) string { return filepath.Join(p.dir, name) }
	outside := &pullTest{T: t, dir: t.TempDir()}
	victim := filepath.Join(outside.dir, "key")
	require.NoError(t, os.WriteFile(victim, []byte("old"), 0o600))
	require.NoError(t, os.MkdirAll(in(".git"), 0o700))
	require.NoError(t, os.Symlink(victim, in("link")))
	require.NoError(t, os.Symlink(victim+".new", in("dangling")))
	require.NoError(t, os.Link(victim, in("hard")))
	require.NoError(t, os.Symlink(outside.dir, in("out")))
	require.NoError(t, os.Symlink(".git", in("inside")))
	require.NoError(t, unix.Mkfifo(in("fifo"), 0o600))
	require.NoError(t, unix.Mkfifo(in("pipe"), 0o600))
	want := files{"link": "new", "dangling": "new", "hard": "new", "fifo": ""}
	below := files{"out/key": "new", "inside/config": "new", "pipe/key": "new"}
	p.put(want)
	p.put(below)

	require.NoError(t, os.Symlink(".git", in(".konsul-pull")))
	require.Contains(t, p.kv("pull", 1), "a link or a file is in the place of a directory")
	require.NoError(t, os.Remove(in(".konsul-pull")))

	out := p.kv("pull", 1)
	require.Equal(t, want, p.files())
	for name, value := range below {
		require.Contains(t, out, `"app/`+name+`" cannot be a file`)
		want[name] = value
	}
	p.kv("pull", 0, "--prune", "--yes")
	require.Equal(t, want, p.files())
	require.Equal(t, files{"key": "old"}, outside.files())
}

func TestPullWatchReadsNoUnchangedFile(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	output, _ := p.watch()
	p.awaitText(output, "2 files written")
	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(events)
	_, err = unix.InotifyAddWatch(events, filepath.Join(p.dir, "b"), unix.IN_ALL_EVENTS)
	require.NoError(t, err)
	p.put(files{"a": "2"})
	p.awaitText(output, "1 file written")
	_, err = unix.Read(events, make([]byte, 4096))
	require.ErrorIs(t, err, unix.EAGAIN, "the other file was accessed")

	// The next change also repairs a file that another program has edited.
	require.NoError(t, os.WriteFile(filepath.Join(p.dir, "b"), []byte("edited"), 0o600))
	p.put(files{"a": "3"})
	p.awaitFiles(files{"a": "3", "b": "1"})
}
