package mvcc

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// benchKeys is the number of keys of BenchmarkCompression. They take 22 MiB without compression.
const benchKeys = 100_000

// BenchmarkCompression compares plain tables with Snappy, which needs a block cache. The data fits
// only into the larger cache. Run each case in its own process with -benchtime 1x, because peak-MiB
// is the peak of the process. "Compression" in internal/persistence/DESIGN.md summarizes the
// results.
func BenchmarkCompression(b *testing.B) {
	values := map[string]func(uint64) []byte{
		"random": func(n uint64) []byte { return randomBytes(n, 256) },
		"json":   jsonValue,
	}
	for name, value := range values {
		for _, cacheMiB := range []int64{0, 8, 64} {
			b.Run(fmt.Sprintf("%s/cache=%d", name, cacheMiB), func(b *testing.B) {
				for b.Loop() {
					db := openTest(b, Options{
						Dir:    b.TempDir(),
						Badger: store.BadgerOptions{BlockCacheSize: cacheMiB << 20},
					})
					measurePuts(b, db, value)
					getRandom(b, db) // fills the cache
					b.ReportMetric(getRandom(b, db), "cpu-ns/get")
				}
				b.ReportMetric(peakHeap(), "peak-MiB")
			})
		}
	}
}

// jsonValue returns about 256 bytes of configuration, of which a fifth varies.
func jsonValue(n uint64) []byte {
	r := randomBytes(n, 20)
	return fmt.Appendf(nil,
		`{"id":"%x","host":"10.%d.%d.%d","port":%d,"region":"eu-central-1","tags":["production","web"],`+
			`"limits":{"connections":1024,"timeout":"30s","retries":3},`+
			`"health":"/health/ready","enabled":true,"revision":%d}`,
		r[:16], r[16], r[17], r[18], 8000+int(r[19]), n)
}

// measurePuts writes all keys in a scattered order, and compacts the engine.
func measurePuts(b *testing.B, db *DB, value func(uint64) []byte) {
	b.Helper()
	const batch = 16
	before := cpuTime(b)
	for index := uint64(0); index < benchKeys; {
		u := db.NewUpdate(index + 1)
		for range batch {
			index++
			tx, key := u.At(index), keys.KVKey(fmt.Appendf(nil, "bench/%08d", index*7919%benchKeys))
			_, _, err := tx.Get(key)
			if err != nil {
				b.Fatal(err)
			}
			stored, err := keys.EncodeRecord(&record.KV{Value: value(index), CreateIndex: index, ModifyIndex: index})
			if err != nil {
				b.Fatal(err)
			}
			tx.Set(key, stored)
		}
		_, err := u.Commit(index)
		if err != nil {
			b.Fatal(err)
		}
	}
	compacted, err := db.Compact(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(cpuTime(b)-before)/benchKeys, "cpu-ns/put")
	b.ReportMetric(float64(compacted.After.SST)/(1<<20), "disk-MiB")
}

// getRandom reads random keys, and returns the CPU time of one read in nanoseconds.
func getRandom(b *testing.B, db *DB) float64 {
	b.Helper()
	const gets = 40_000
	before := cpuTime(b)
	for range gets {
		v, err := db.View()
		if err != nil {
			b.Fatal(err)
		}
		_, err = v.KV(fmt.Appendf(nil, "bench/%08d", rand.IntN(benchKeys)))
		if err != nil {
			b.Fatal(err)
		}
		v.Close()
	}
	return float64(cpuTime(b)-before) / gets
}
