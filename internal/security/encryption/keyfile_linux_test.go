package encryption

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestANamedPipeIsRefusedWithoutAWriter(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	_, err := ReadKeyFile(path)
	require.ErrorIs(t, err, ErrBadKeyFile)
	require.ErrorContains(t, err, "not a regular file")
}
