package store

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/persistence/blobs"
)

// BenchmarkBlobs measures an engine with 2 GB of large records, or 200 MB with -short: the memory
// of the index, a start without the page cache, and collections. Run it with -benchtime 1x.
func BenchmarkBlobs(b *testing.B) {
	total := 2_000_000_000
	if testing.Short() {
		total /= 10
	}
	for _, size := range []int{maxInline + 1, 16 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) { measureBlobs(b, total/size, size) })
	}
}

func measureBlobs(b *testing.B, records, size int) {
	b.Helper()
	o := Options{Dir: b.TempDir(), VerifyInBackground: true}
	var s *Store
	open := func() (err error) {
		s, err = Open(o, hclog.NewNullLogger()) // without Start, so nothing collects in the background
		return err
	}
	collect := func() error { return collection{ctx: b.Context(), dir: s.Live(), complete: true}.run() }
	measure := func(unit string, work func() error) {
		dropPageCache(b, s.Live().path)
		begin := time.Now()
		require.NoError(b, work())
		b.ReportMetric(time.Since(begin).Seconds(), unit)
	}
	require.NoError(b, open())
	writeEvery(b, s.Live(), 1, records, randomBytes(1, size))
	require.NoError(b, s.Close())
	b.ReportMetric(indexBytes(b, s.Live())/1e6, "index-MB")
	measure("start-s", open)
	measure("collect-nothing-s", collect)
	writeEvery(b, s.Live(), 2, records, nil)
	measure("collect-half-s", collect)
	require.EqualValues(b, records/2*size, s.Live().blobs.Stats().RecordBytes)
	require.NoError(b, s.Close())
}

// writeEvery writes each nth of some keys, and raises the watermark. A nil record deletes them.
func writeEvery(b *testing.B, d *Dir, nth, keys int, record []byte) {
	b.Helper()
	index := d.Published() + 1
	var w testWrites
	for i := 0; i < keys; i += nth {
		w.writes = append(w.writes, Write{
			Index:   index,
			Key:     fmt.Appendf(nil, "kv:%08d", i),
			Size:    len(record),
			Deleted: record == nil,
		})
		w.records = append(w.records, record)
	}
	require.NoError(b, d.Write(w))
	d.Finish(w, Effects{})
	d.Publish(index)
	require.NoError(b, d.MakeDurable(b.Context(), index))
	d.AdvanceWatermark(index)
}

// indexBytes returns the heap memory for the blobs of a closed Dir.
func indexBytes(b *testing.B, d *Dir) float64 {
	b.Helper()
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	before := heap()
	files, err := blobs.Open(d.path, nil, d.blobs.List(), d.DurableIndex())
	require.NoError(b, err)
	defer files.Close()
	return heap() - before
}

func dropPageCache(b testing.TB, dir string) {
	b.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(b, err)
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			continue // a compaction has removed it
		}
		require.NoError(b, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		require.NoError(b, f.Close())
	}
}

// BenchmarkBlockSize measures random gets and the memory of the indexes, for an engine of 500 MB
// with records of 1 KiB. A warm get finds its block in the page cache, and a cold one on the disk.
// The block cache of an encrypted engine has few of them.
func BenchmarkBlockSize(b *testing.B) {
	const records = 500_000
	for _, encryption := range [][]byte{nil, randomBytes(1, 32)} {
		for _, size := range []int{4 << 10, 8 << 10, 16 << 10, 32 << 10} {
			b.Run(fmt.Sprintf("encrypted=%t/%dKiB", encryption != nil, size>>10), func(b *testing.B) {
				s := openWithRecords(b, Options{EncryptionKey: encryption, blockSize: size}, records)
				b.ReportMetric(float64(s.IndexBytes())*1000/float64(s.DataBytes()), "index-MB/GB")
				micros := func(gets int) float64 {
					begin := time.Now()
					getRandom(b, s, gets, records)
					return float64(time.Since(begin).Microseconds()) / float64(gets)
				}
				getRandom(b, s, records/5, records) // maps the pages
				b.ReportMetric(micros(records/5), "warm-us")
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				evict(b, s)
				before := bytesFromDisk(b)
				b.ReportMetric(micros(200), "cold-us")
				b.ReportMetric(float64(bytesFromDisk(b)-before)/200/1000, "cold-KB")
			})
		}
	}
}
