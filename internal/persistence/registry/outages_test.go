package registry

import (
	"fmt"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// BenchmarkImpaired has 100,000 instances and as many expired ones, in 1,000 services.
func BenchmarkImpaired(b *testing.B) {
	for _, status := range []record.Status{record.Status_PASSING, record.Status_CRITICAL} {
		b.Run(status.Name(), func(b *testing.B) {
			d := Empty().Next()
			for i := range int64(100_000) {
				name := fmt.Sprint("service-", i%1000)
				d.SetInstance(&record.Service{Name: name, Id: fmt.Sprint(i), Checks: []*record.Check{{Id: "c", Status: status}}})
				d.w.setExpired(name, fmt.Sprint("old-", i), &record.Lease{Time: i})
			}
			for b.Loop() {
				d.Impaired("", d.NotPassing(""))
			}
		})
	}
}
