package persistence_test

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/persistence"
)

// These are the sizes of the comparison with etcd.
const (
	benchGroups    = 200
	benchGroupKeys = 100
	benchValueLen  = 256
)

// workload has the operations of the reference's tables. The argument of each is a sequence number.
type workload struct {
	engine persistence.Engine
	keys   []string
	value  []byte
}

func newWorkload(b *testing.B, syncWrites bool) *workload {
	b.Helper()
	e, err := persistence.NewBadgerEngine(b.TempDir(), syncWrites, nil)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, e.Close()) })
	w := &workload{engine: e, value: randomBytes(benchValueLen)}
	for i := range benchGroups * benchGroupKeys {
		w.keys = append(w.keys, fmt.Sprintf("%d/%d", i/benchGroupKeys, i))
	}
	for group := range benchGroups {
		require.NoError(b, w.batchSet(group))
	}
	return w
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// key steps through all keys in a scattered order.
func (w *workload) key(i int) string {
	const prime = 7919
	return w.keys[i*prime%len(w.keys)]
}

func (w *workload) get(i int) error {
	_, err := w.engine.Get(w.key(i))
	return err
}

func (w *workload) set(i int) error { return w.engine.Set(w.key(i), w.value) }

func (w *workload) mixed(i int) error {
	if i%2 == 0 {
		return w.get(i)
	}
	return w.set(i)
}

func (w *workload) batchSet(i int) error {
	first := i % benchGroups * benchGroupKeys
	items := make(map[string][]byte, benchGroupKeys)
	for _, key := range w.keys[first : first+benchGroupKeys] {
		items[key] = w.value
	}
	return w.engine.BatchSet(items)
}

func (w *workload) list(i int) error {
	_, err := w.engine.List(fmt.Sprintf("%d/", i%benchGroups))
	return err
}

// run shares b.N operations among the callers.
func (w *workload) run(b *testing.B, callers int, op func(*workload, int) error) {
	b.Helper()
	var next atomic.Int64
	var wg sync.WaitGroup
	b.ResetTimer()
	for range callers {
		wg.Go(func() {
			for i := int(next.Add(1)); i <= b.N; i = int(next.Add(1)) {
				if err := op(w, i); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
}

// row is a row of one of the reference's tables, with its figures with and without SyncWrites.
type row struct {
	name        string
	op          func(*workload, int) error
	sync, async float64
}

// cells runs one benchmark for each cell of the row, and prints the reference's figure beside the
// result of measure.
func (r row) cells(b *testing.B, unit string, measure func(*testing.B, *workload) float64) {
	b.Helper()
	cell := func(syncWrites bool, reference float64) func(*testing.B) {
		return func(b *testing.B) {
			b.Helper()
			b.ReportMetric(measure(b, newWorkload(b, syncWrites)), unit)
			b.ReportMetric(reference, "reference-"+unit)
			b.ReportMetric(0, "ns/op")
		}
	}
	b.Run(r.name+"/sync", cell(true, r.sync))
	b.Run(r.name+"/async", cell(false, r.async))
}

// BenchmarkReferenceLatency measures the table "Operation Latency": the mean time for one caller.
func BenchmarkReferenceLatency(b *testing.B) {
	for _, r := range []row{
		{"Get", (*workload).get, 100, 100},
		{"Set", (*workload).set, 2_000, 100},
		{"BatchSet", (*workload).batchSet, 10_000, 1_000},
		{"List", (*workload).list, 1_000, 1_000},
	} {
		r.cells(b, "us", func(b *testing.B, w *workload) float64 {
			b.Helper()
			w.run(b, 1, r.op)
			return float64(b.Elapsed()) / float64(time.Microsecond) / float64(b.N)
		})
	}
	row{name: "Backup", sync: 5, async: 5}.cells(b, "s/GB", measureBackup)
}

// measureBackup saves 1 GB of values that cannot be compressed.
func measureBackup(b *testing.B, w *workload) float64 {
	b.Helper()
	const valueLen, valuesInMB = 1000, 1000
	megabytes := testkit.Size(20, 1000)
	for mb := range megabytes {
		items := map[string][]byte{}
		for i := range valuesInMB {
			items[fmt.Sprintf("file/%04d/%03d", mb, i)] = randomBytes(valueLen)
		}
		require.NoError(b, w.engine.BatchSet(items))
	}
	path := filepath.Join(b.TempDir(), "backup.snap")
	for b.Loop() {
		require.NoError(b, w.engine.Backup(path))
	}
	return b.Elapsed().Seconds() / float64(b.N) * 1000 / float64(megabytes)
}

// BenchmarkReferenceThroughput measures the table "Throughput". The reference does not say how many
// callers it has, so each cell runs with one and with many.
func BenchmarkReferenceThroughput(b *testing.B) {
	for _, callers := range []int{1, 64} {
		for _, r := range []row{
			{"write", (*workload).set, 1_000, 50_000},
			{"read", (*workload).get, 100_000, 100_000},
			{"mixed", (*workload).mixed, 5_000, 30_000},
		} {
			r.name = fmt.Sprintf("%s/callers=%d", r.name, callers)
			r.cells(b, "ops/s", func(b *testing.B, w *workload) float64 {
				b.Helper()
				w.run(b, callers, r.op)
				return float64(b.N) / b.Elapsed().Seconds()
			})
		}
	}
}

// BenchmarkOpen measures the time until a new engine has stored its first key.
func BenchmarkOpen(b *testing.B) {
	existing := b.TempDir()
	for _, form := range []struct {
		name string
		dir  func() string
	}{
		{"memory", func() string { return "" }},
		{"new", b.TempDir},
		{"existing", func() string { return existing }},
	} {
		b.Run(form.name, func(b *testing.B) {
			for b.Loop() {
				dir := form.dir()
				e, err := persistence.NewEngine(persistence.Config{
					Enabled:    dir != "",
					Type:       "badger",
					DataDir:    dir,
					SyncWrites: true,
				}, nil)
				require.NoError(b, err)
				require.NoError(b, e.Set("a", nil))
				b.StopTimer()
				require.NoError(b, e.Close())
				b.StartTimer()
			}
		})
	}
}
