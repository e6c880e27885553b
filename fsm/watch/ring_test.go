package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

func TestTheRingGrowsOnlyWhileAWatcherLags(t *testing.T) {
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	require.NoError(t, err)
	defer db.Close()
	for size, kept := range map[int]int{0: ringKeptEvents, ringKeptBytes / 16: 16} {
		h := NewHub(db, 0)
		change := history.Change{Key: keys.KVKey([]byte("k")), Value: make([]byte, size)}
		publish := func(n int) (length int) {
			for range n {
				change.Index++
				h.Publish([]history.Change{change}, change.Index)
			}
			return int(change.Index - h.RingBase())
		}
		idle, err := h.Subscribe(Filter{Prefix: []byte("other")}, 0)
		require.NoError(t, err)
		lagging, err := h.Subscribe(Filter{}, 0)
		require.NoError(t, err)
		require.Equal(t, 3*kept, publish(3*kept))
		lagging.Close()
		require.InDelta(t, kept, publish(kept), 1)
		idle.Close()
	}
}
