package mvcc

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestAScanSkipsOldVersions(t *testing.T) {
	const names, versions = 100, 41
	db := openTest(t, Options{InMemory: true})
	want := map[string]string{}
	for index := uint64(1); index <= versions; index++ {
		var pairs []string
		for i := range names {
			// Each key with many versions is followed by the next possible key, which has one.
			pairs = append(pairs, queueKey(i), fmt.Sprint(index))
			if index == 1 {
				pairs = append(pairs, queueKey(i)+"\x00", "once")
			}
		}
		put(t, db, index, pairs...)
		for i := 0; i < len(pairs); i += 2 {
			want[pairs[i]] = pairs[i+1]
		}
	}
	v := db.mustView(t)
	it := v.engine.iterate(v.disk(), badger.IteratorOptions{Prefix: []byte(keys.KVPrefix)})
	defer it.Close()
	const most = 1 << 30
	it.live.budget = most
	got := map[string]string{}
	for it.Rewind(); it.Valid(); it.Next() {
		value, err := it.Item().ValueCopy(nil)
		require.NoError(t, err)
		got[string(it.Item().Key())] = string(value)
	}
	require.Equal(t, want, got)
	require.Less(t, most-it.live.budget, names, "steps over old versions")
}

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
