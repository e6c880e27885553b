//go:build unix

package atomicfile

import (
	"context"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A file has a name before it has a lock, so Sweep can take it for an abandoned one.
func TestSweepDoesNotMakeANewFileFail(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer root.Close()
	ctx, stop := context.WithCancel(t.Context())
	var sweepers sync.WaitGroup
	defer sweepers.Wait()
	defer stop()
	for range 4 {
		sweepers.Go(func() {
			for ctx.Err() == nil {
				_, err := Sweep(root)
				assert.NoError(t, err)
			}
		})
	}
	for range 3000 {
		f, err := Create(root)
		require.NoError(t, err)
		require.NoError(t, f.Commit("file", true))
		require.NoError(t, f.Close())
		require.NoError(t, root.Remove("file"))
	}
}
