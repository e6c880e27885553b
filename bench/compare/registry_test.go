package compare

import (
	"strings"
	"testing"
)

func TestTheRegistryBenchmarkReportsMisses(t *testing.T) {
	result := func(instances int, cpu ...float64) registryResult {
		r := registryResult{instances: instances, background: map[bool][]float64{false: cpu, true: cpu}}
		for range registryRequests {
			r.cpu, r.response = append(r.cpu, cpu), append(r.response, 1000)
		}
		return r
	}
	for want, change := range map[string]func(*registryResult){
		"":                  func(r *registryResult) { r.response[0] = 1050 },
		"grows 2.10 times":  func(r *registryResult) { r.cpu[1] = []float64{630, 210, 100} },
		"responses differ":  func(r *registryResult) { r.response[0] = 2 },
		"background hides":  func(r *registryResult) { r.cpu[1] = []float64{-1, -1, 100} },
		"1 elections":       func(r *registryResult) { r.elections = 1 },
		"3 failed requests": func(r *registryResult) { r.failed = 3 },
	} {
		// The machine's speed changes between the rounds, and one measurement is disturbed.
		results := []registryResult{result(100, 300, 100, 200), result(1000, 600, 200, 9000)}
		change(&results[1])
		var table strings.Builder
		registryTable(&table, results)
		if !strings.Contains(table.String(), "| TTL update | 200 us | 600 us | 2.00 |") {
			t.Error(table.String())
		}
		err := registryMisses(results)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
