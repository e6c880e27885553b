package store

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
)

// The error comes after Badger has begun a table. TestMain finds goroutines that are left.
func TestAFailedLoadLeaksNothing(t *testing.T) {
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{ClusterID: "c", Index: 1})
	require.NoError(t, err)
	value := make([]byte, 16<<10)
	for i := range loadChunk/len(value) + 1 {
		require.NoError(t, w.Write(snapshot.Record{Key: fmt.Appendf(nil, "kv:%05d", i), Version: 1, Value: value}))
	}
	_, err = w.Close()
	require.NoError(t, err)
	file.Truncate(file.Len() - 1)
	src, err := snapshot.NewReader(&file)
	require.NoError(t, err)
	err = replace(t, openTest(t, Options{Dir: t.TempDir(), Badger: small}), src, accept)
	require.ErrorIs(t, err, snapshot.ErrCorrupt)
}

func TestARefusedDirIsRemoved(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	put(t, s, 1, "kv:a", "v")
	old := s.Live()
	refused := errors.New("refused")
	err := replace(t, s, snapshotOf(t, s), func(*Dir) (func(), error) { return nil, refused })
	require.ErrorIs(t, err, refused)
	require.Same(t, old, s.Live())
	require.NoDirExists(t, filepath.Join(s.Root(), "2"))
}
