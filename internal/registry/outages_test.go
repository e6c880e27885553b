package registry

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// BenchmarkImpaired has 100,000 instances and as many expired ones, in 1,000 services.
func BenchmarkImpaired(b *testing.B) {
	for _, status := range []record.Status{record.Status_PASSING, record.Status_CRITICAL} {
		b.Run(status.Name(), func(b *testing.B) {
			d := Empty().Next()
			for i := range int64(100_000) {
				name := fmt.Sprint("service-", i%1000)
				d.SetInstance(&record.Service{
					Name:   name,
					Id:     fmt.Sprint(i),
					Checks: []*record.Check{{Id: "c", Status: status}},
				})
				d.w.setExpired(name, fmt.Sprint("old-", i), &record.Lease{Time: i})
			}
			for b.Loop() {
				d.Impaired("", d.NotPassing(""))
			}
		})
	}
}

// BenchmarkMarkerMemory compares the memory of a marker with its cost in the quota. Each marker has
// a service of its own, which is the worst case.
func BenchmarkMarkerMemory(b *testing.B) {
	const markers = 100_000
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for _, length := range []int{8, keys.MaxNameLen} {
		b.Run(fmt.Sprint("name=", length), func(b *testing.B) {
			name := func(i int) string { return fmt.Sprintf("%0*d", length, i) }
			before := heap()
			var d *Draft
			for b.Loop() {
				d = Empty().Next()
				for i := range markers {
					d.w.setExpired(name(i), "id", &record.Lease{})
				}
			}
			b.ReportMetric((heap()-before)/markers, "B/marker")
			runtime.KeepAlive(d)
			cost, _ := keys.Cost(keys.GoneKey(name(0), "id"), []byte{0})
			b.ReportMetric(float64(cost), "cost/marker")
		})
	}
}
