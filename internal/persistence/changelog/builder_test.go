package changelog

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASegmentIsWrittenBackWhileItGrows(t *testing.T) {
	n := newNode(t, newModel(1, 200, 1000), 8<<20, Options{Dir: t.TempDir()})
	n.apply(0, 1)
	require.NotNil(t, n.active.open.grown)
	var grown int64
	n.active.open.grown = func(bytes int) error {
		grown += int64(bytes)
		return nil
	}
	n.apply(1, 200)
	require.Positive(t, grown)
	require.Equal(t, n.Size(), grown)
}

func TestAFailedWritebackMakesTheSegmentAGap(t *testing.T) {
	n := newNode(t, newModel(1, 200, 1000), 8<<20, Options{Dir: t.TempDir()})
	n.apply(0, 10)
	n.active.open.grown = func(int) error { return syscall.EIO }
	require.ErrorIs(t, n.Append(10, 200, sequence(n.model.between(10, 200), nil)), syscall.EIO)
	require.NoError(t, n.Sync())
	require.ErrorIs(t, n.compare(0, 10, Filter{}), ErrMissing)

	n.apply(10, 200)
	require.NoError(t, n.Sync())
	n.crash()
	require.ErrorIs(t, n.compare(0, 10, Filter{}), ErrMissing)
	require.NoError(t, n.compare(10, 200, Filter{}))
}
