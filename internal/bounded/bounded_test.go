package bounded

import (
	"encoding/json/jsontext"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadingStopsAfterTheLimit(t *testing.T) {
	b, err := ReadAll(strings.NewReader("abc"), 3)
	require.NoError(t, err)
	require.Equal(t, "abc", string(b))

	in := strings.NewReader("abcdefgh")
	b, err = ReadAll(in, 3)
	require.Equal(t, &TooLargeError{3}, err)
	require.Equal(t, "abc", string(b))
	require.Equal(t, 4, in.Len())
}

func TestALargeFileIsNamedAndGivesNoData(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte("abcd"), 0o600))
	b, err := ReadFile(path, 3)
	require.Equal(t, &fs.PathError{Op: "read", Path: path, Err: &TooLargeError{3}}, err)
	require.Nil(t, b)
}

func TestTheLimitOfRecordsIsForEachOne(t *testing.T) {
	const limit, count = 100, 1000
	in := strings.NewReader(strings.Repeat(strings.Repeat("1", limit-1)+"\n", count) + strings.Repeat("1", 1<<20))
	records := &Records{In: in, Limit: limit}
	d := jsontext.NewDecoder(records)
	for range count {
		_, err := d.ReadValue()
		require.NoError(t, err)
		records.Next()
	}
	_, err := d.ReadValue()
	require.ErrorAs(t, err, new(*TooLargeError))
	require.Greater(t, in.Len(), 1<<20-3*limit)
}
