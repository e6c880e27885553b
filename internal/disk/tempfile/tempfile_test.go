package tempfile

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachFileHasItsOwnKeyAndNoName(t *testing.T) {
	dir := t.TempDir()
	content := strings.Repeat("a secret", 1001)
	readAll := func(r io.Reader) string {
		b, err := io.ReadAll(r)
		require.NoError(t, err)
		return string(b)
	}
	var stored [2]string
	for i := range stored {
		f, err := Create(dir, func(w io.Writer) error {
			_, err := io.WriteString(w, content)
			return err
		})
		require.NoError(t, err)
		defer f.Close()
		for range 2 {
			require.Equal(t, content, readAll(f))
			_, err = f.Seek(0, io.SeekStart)
			require.NoError(t, err)
		}
		_, err = f.Seek(1, io.SeekStart)
		require.ErrorIs(t, err, errors.ErrUnsupported)
		stored[i] = readAll(f.file)
		require.NotContains(t, stored[i], "a secret")
	}
	require.NotEqual(t, stored[0], stored[1])
	names, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, names)
}
