package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

func TestAMissingBlobIsDamage(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	put(t, s, 1, "kv:a", string(randomBytes(1, 3*maxInline)))
	require.NoError(t, s.Live().writeDeletions([][]byte{blobKey([]byte("kv:a"), 1)}, 1))
	_, _, err := readNewest(t, s).Get([]byte("kv:a"))
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorIs(t, s.Live().Damage(), ErrCorrupt)
}

func TestASnapshotCannotContainABlob(t *testing.T) {
	require.ErrorIs(t, keys.CheckSize(snapshot.Record{Key: blobKey([]byte("kv:a"), 2)}), snapshot.ErrCorrupt)
}
