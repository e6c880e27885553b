package mvcc

import (
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Badger's Get makes one copy of a value in a memtable. The test is serial, because it counts the
// allocations of the process.
func TestAGetCopiesALargeValueOnce(t *testing.T) {
	const size, gets = 256 << 10, 16
	db := openTest(t, Options{InMemory: true})
	value := []byte(strings.Repeat("v", size))
	stored, err := keys.EncodeRecord(&record.KV{Value: value, ModifyIndex: 1})
	require.NoError(t, err)
	put(t, db, 1, keys.KVPrefix+"large", string(stored))
	v := db.mustView(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range gets {
		kv, err := v.KV([]byte("large"))
		require.NoError(t, err)
		require.Equal(t, value, kv.Value)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, int(after.TotalAlloc-before.TotalAlloc)/gets, 2*size)
}
