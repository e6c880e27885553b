package store

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// numberedRecords is a state with records of 1 KiB.
type numberedRecords struct {
	next, count int
	value       []byte
}

func numberedKey(i int) []byte { return fmt.Appendf(nil, "kv:bench/%010d", i) }

func (r *numberedRecords) Header() snapshot.Header { return snapshot.Header{Index: 2} }

func (r *numberedRecords) Next() (snapshot.Record, error) {
	if r.next == r.count {
		return snapshot.Record{}, io.EOF
	}
	r.next++
	return snapshot.Record{Key: numberedKey(r.next - 1), Value: r.value, Version: 1}, nil
}

// openWithRecords returns a store with numberedRecords, all in tables.
func openWithRecords(t testing.TB, o Options, count int) *Store {
	t.Helper()
	o.Dir = t.TempDir()
	s, err := start(o, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	require.NoError(t, replace(t, s, &numberedRecords{count: count, value: randomBytes(1, 1<<10)}, accept))
	return s
}

func getRandom(t testing.TB, s *Store, gets, records int) {
	t.Helper()
	r := s.Live().Read(s.Live().Published())
	defer r.Close()
	for range gets {
		key := numberedKey(rand.IntN(records))
		record, _, err := r.Get(key)
		if err != nil || len(record.Value) != 1<<10 {
			t.Fatalf("%s has %d bytes: %v", key, len(record.Value), err)
		}
	}
}

// evict removes the tables from the page cache.
func evict(t testing.TB, s *Store) {
	t.Helper()
	s.Live().guard.ReleaseAllPages()
	dropPageCache(t, s.Live().path)
}

// bytesFromDisk returns what the calling thread has made the kernel read from a disk.
func bytesFromDisk(t testing.TB) int64 {
	t.Helper()
	var usage unix.Rusage
	require.NoError(t, unix.Getrusage(unix.RUSAGE_THREAD, &usage))
	return 512 * int64(usage.Inblock) //nolint:unconvert // 32 bits on some systems
}

// A large store keeps few bytes in memory for each record, and a cold get reads one block, or two
// if its key begins a block. The kernel by itself would read 128 KiB or more around it.
func TestALargeStoreHasSmallIndexesAndReads(t *testing.T) {
	testkit.Long(t)
	const records, gets = 300_000, 100
	for name, key := range map[string][]byte{"plain": nil, "encrypted": randomBytes(1, 32)} {
		t.Run(name, func(t *testing.T) {
			s := openWithRecords(t, Options{EncryptionKey: key}, records)
			require.InDelta(t, 0.009, float64(s.IndexBytes())/float64(s.DataBytes()), 0.002)

			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			evict(t, s)
			before := bytesFromDisk(t)
			getRandom(t, s, gets, records)
			read := bytesFromDisk(t) - before
			if read == 0 {
				t.Skip("the temporary directory is not on a disk")
			}
			require.Less(t, read/gets, int64(3*defaultBlockSize))
		})
	}
}
