package filesys

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "LOCK")
	first, err := Lock(path)
	if err != nil {
		t.Fatal(err)
	}
	if second, err := Lock(path); !errors.Is(err, ErrLocked) || second != nil {
		t.Errorf("locked twice: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Lock(path)
	if err != nil {
		t.Fatalf("after the release: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

// Every child shares the file between its fork and its exec. This one keeps it for longer.
func TestAChildProcessDoesNotKeepAReleasedLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "LOCK")
	lock, err := Lock(path)
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.ExtraFiles = []*os.File{lock.(lockedFile).file}
	require.NoError(t, child.Start())
	t.Cleanup(func() { _ = child.Wait() })
	require.NoError(t, lock.Close())

	again, err := Lock(path)
	require.NoError(t, err)
	require.NoError(t, again.Close())
}

func TestReadWrittenKeepsDataBehindAHole(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	defer f.Close()
	want := make([]byte, 4<<20)
	require.NoError(t, Allocate(f, int64(len(want))))
	require.NoError(t, f.Truncate(int64(len(want))))
	for _, at := range []int{0, 2 << 20, len(want) - 1} {
		want[at] = 1
		_, err = f.WriteAt([]byte{1}, int64(at))
		require.NoError(t, err)
		got, err := ReadWritten(f.Name())
		require.NoError(t, err)
		require.Greater(t, len(got), at)
		require.True(t, bytes.HasPrefix(want, got))
	}
}
