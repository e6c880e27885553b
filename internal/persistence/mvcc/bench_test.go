package mvcc

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// benchValue is what a put of 256 bytes stores.
func benchRecord(b *testing.B, index uint64) []byte {
	b.Helper()
	v, err := keys.EncodeRecord(&record.KV{Value: randomBytes(index, 256), CreateIndex: index, ModifyIndex: index})
	if err != nil {
		b.Fatal(err)
	}
	return v
}

// BenchmarkCommit measures one entry: a read and a write of one key, as a put
// does, in batches.
func BenchmarkCommit(b *testing.B) {
	for _, batch := range []int{1, 16, 256} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			db := openTest(b, Options{Dir: b.TempDir()})
			b.ReportAllocs()
			index := uint64(0)
			random := rand.New(rand.NewPCG(1, 2))
			before := cpuTime(b)
			for index < uint64(b.N) {
				u := db.NewUpdate(index + 1)
				for range batch {
					index++
					tx := u.At(index)
					key := keys.KVKey(fmt.Appendf(nil, "bench/%08d", random.IntN(100_000)))
					if _, _, err := tx.Get(key); err != nil {
						b.Fatal(err)
					}
					tx.Set(key, benchRecord(b, index))
				}
				if _, err := u.Commit(index); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64((cpuTime(b)-before).Nanoseconds())/float64(index), "cpu-ns/op")
			b.ReportMetric(peakHeap(), "peak-MiB")
		})
	}
}

// cpuTime returns the processor time used so far, flushes and compactions included.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// reportCPU reports the processor time per operation until the call of end.
func reportCPU(b *testing.B) (end func()) {
	b.Helper()
	before := cpuTime(b)
	return func() { b.ReportMetric(float64((cpuTime(b)-before).Nanoseconds())/float64(b.N), "cpu-ns/op") }
}

// peakHeap returns the most memory that Go ever had from the system, in MiB. It does not include
// the mapped pages of tables and logs, which the kernel manages.
func peakHeap() float64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.Sys) / (1 << 20)
}

// benchDB holds n keys of 256 bytes.
func benchDB(b *testing.B, n uint64) *DB {
	b.Helper()
	return benchDBWith(b, n, store.BadgerOptions{})
}

func benchDBWith(b *testing.B, n uint64, o store.BadgerOptions) *DB {
	b.Helper()
	db := openTest(b, Options{Dir: b.TempDir(), Badger: o})
	for i := uint64(1); i <= n; {
		u := db.NewUpdate(i)
		for end := min(i+256, n+1); i < end; i++ {
			u.At(i).Set(keys.KVKey(fmt.Appendf(nil, "bench/%08d", i)), benchRecord(b, i))
		}
		if _, err := u.Commit(i - 1); err != nil {
			b.Fatal(err)
		}
	}
	return db
}

func BenchmarkViewGet(b *testing.B) {
	db := benchDB(b, 100_000)
	b.ReportAllocs()
	b.ResetTimer()
	defer reportCPU(b)()
	for i := range b.N {
		v, err := db.View()
		if err != nil {
			b.Fatal(err)
		}
		if _, err := v.KV(fmt.Appendf(nil, "bench/%08d", 1+i*2654435761%100_000)); err != nil {
			b.Fatal(err)
		}
		v.Close()
	}
}

func BenchmarkScan1000(b *testing.B) {
	for _, prefetch := range []int{0, 100} {
		b.Run(fmt.Sprintf("prefetch=%d", prefetch), func(b *testing.B) {
			db := benchDBWith(b, 100_000, store.BadgerOptions{PrefetchSize: prefetch})
			b.ReportAllocs()
			b.ResetTimer()
			defer reportCPU(b)()
			for range b.N {
				v, err := db.View()
				if err != nil {
					b.Fatal(err)
				}
				n := 0
				err = v.Scan([]byte(keys.KVPrefix), nil, func(_, _ []byte) error {
					n++
					if n == 1000 {
						return ErrStop
					}
					return nil
				})
				if err != nil {
					b.Fatal(err)
				}
				v.Close()
			}
		})
	}
}

func BenchmarkSnapshot(b *testing.B) {
	db := benchDB(b, 200_000)
	b.ResetTimer()
	for range b.N {
		s, err := db.Snapshot(db.Published())
		if err != nil {
			b.Fatal(err)
		}
		f, err := s.WriteTo(context.Background(), io.Discard, snapshot.Header{})
		if err != nil {
			b.Fatal(err)
		}
		b.SetBytes(int64(f.Bytes))
		s.Close()
	}
}

func BenchmarkReplace(b *testing.B) {
	db := benchDB(b, 200_000)
	s, err := db.Snapshot(db.Published())
	if err != nil {
		b.Fatal(err)
	}
	file := &memFile{}
	f, err := s.WriteTo(context.Background(), file, snapshot.Header{})
	if err != nil {
		b.Fatal(err)
	}
	s.Close()
	b.SetBytes(int64(f.Bytes))
	b.ResetTimer()
	for range b.N {
		if _, err := db.Replace(context.Background(), file.reader()); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDigest(b *testing.B) {
	db := benchDB(b, 200_000)
	b.ResetTimer()
	for range b.N {
		if _, _, err := db.Digest(context.Background(), db.Published()); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkVerifyTables(b *testing.B) {
	db := benchDB(b, 200_000)
	if err := db.engine.Load().Badger().Flatten(1); err != nil {
		b.Fatal(err)
	}
	u, err := db.Usage()
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(u.SST)
	b.ResetTimer()
	for range b.N {
		if err := badgerfiles.VerifyTables(context.Background(), db.engine.Load().path(), nil, true, nil); err != nil {
			b.Fatal(err)
		}
	}
}

// The cost of a watcher that lags 200,000 changes.
func BenchmarkCatchUp(b *testing.B) {
	db := benchDB(b, 200_000)
	b.ResetTimer()
	for range b.N {
		backlog, read := db.history.Backlog(allKeys, false), 0
		for after := uint64(0); after < db.Published(); {
			page, complete, err := backlog.Next(context.Background(), after, db.Published(), 4096)
			if err != nil {
				b.Fatal(err)
			}
			read, after = read+len(page), complete
		}
		b.ReportMetric(float64(read)/b.Elapsed().Seconds()*float64(b.N), "changes/s")
	}
}

// BenchmarkIncrement measures the CPU time of an increment after writes to random keys of a store
// with 5 million keys (1.5 GB). Compactions have spread the writes over the tables by then.
func BenchmarkIncrement(b *testing.B) {
	size := testkit.Size(100_000, 5_000_000)
	db, random := restoredDB(b, size), rand.New(rand.NewPCG(1, 2))
	write := func(b *testing.B, changes int) {
		b.Helper()
		for range changes / 10 {
			index := db.Published() + 1
			var pairs []string
			for i := range uint64(10) {
				pairs = append(pairs, fmt.Sprintf("kv:bench/%08d", random.IntN(size)),
					string(benchRecord(b, 10*index+i)))
			}
			put(b, db, index, pairs...)
		}
		for before := time.Duration(0); cpuTime(b)-before > 20*time.Millisecond; <-time.After(time.Second) {
			before = cpuTime(b) // compactions still run
		}
	}
	write(b, size/10) // fills the upper levels
	for _, changes := range []int{10, 200_000} {
		b.Run(fmt.Sprintf("changes=%d", changes), func(b *testing.B) {
			h := snapshot.Header{Since: db.Published()}
			write(b, changes)
			s, err := db.Snapshot(db.Published())
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			b.ReportAllocs()
			before := cpuTime(b)
			for b.Loop() {
				if _, err := s.WriteTo(b.Context(), io.Discard, h); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric((cpuTime(b)-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}

// restoredDB holds n keys of 256 bytes. It is faster than benchDB, because it needs no compactions.
func restoredDB(b *testing.B, n int) *DB {
	b.Helper()
	db, value := openTest(b, Options{Dir: b.TempDir()}), benchRecord(b, 1)
	var file memFile
	w, err := snapshot.NewWriter(&file, snapshot.Header{Index: 1, Keys: uint64(n)})
	for i := 0; i < n && err == nil; i++ {
		err = w.Write(snapshot.Record{Key: fmt.Appendf(nil, "kv:bench/%08d", i), Value: value, Version: 1})
	}
	if err == nil {
		_, err = w.Close()
	}
	if err == nil {
		_, err = db.Replace(b.Context(), file.reader())
	}
	if err != nil {
		b.Fatal(err)
	}
	return db
}
