package compare

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
)

// repetitions returns the measurements of one kind.
func repetitions(all []measurement, system, workload string, clients int) (list []measurement) {
	for _, x := range all {
		if x.System == system && x.Workload == workload && x.Clients == clients {
			list = append(list, x)
		}
	}
	return list
}

// medians returns the median of each value over the repetitions of one kind.
func medians(all []measurement, system, workload string, clients int) (m measurement, ok bool) {
	list := repetitions(all, system, workload, clients)
	if len(list) == 0 {
		return m, false
	}
	for _, x := range list {
		m.Failed += x.Failed
	}
	m.OpsPerSec = median(list, func(x measurement) float64 { return x.OpsPerSec })
	m.ServerCPU = median(list, func(x measurement) float64 { return x.ServerCPU })
	m.GenCPU = median(list, func(x measurement) float64 { return x.GenCPU })
	m.Written = median(list, func(x measurement) float64 { return x.Written })
	m.P50 = median(list, func(x measurement) int64 { return x.P50 })
	m.P99 = median(list, func(x measurement) int64 { return x.P99 })
	m.P999 = median(list, func(x measurement) int64 { return x.P999 })
	m.Memory.Resident = median(list, func(x measurement) int64 { return x.Memory.Resident })
	m.Memory.Anonymous = median(list, func(x measurement) int64 { return x.Memory.Anonymous })
	return m, true
}

// pairs are the tables of ratios, in the order of the report. Plain HTTP is first, because most
// programs use it.
var pairs = []struct{ system, base string }{
	{"konsul-http", "etcd-http"},
	{"konsul-http", "etcd"},
	{"konsul-http-secure", "etcd-http-secure"},
	{"konsul-http-secure", "etcd-secure"},
	{"konsul-v1", "etcd-http"},
	{"konsul-v1", "etcd"},
	{"konsul-v1-secure", "etcd-http-secure"},
	{"konsul", "etcd"},
	{"konsul-secure", "etcd-secure"},
	// the other build
	{"konsul-http", "konsul-before-http"},
	{"konsul-http-secure", "konsul-before-http-secure"},
	{"konsul-v1", "konsul-before-v1"},
	{"konsul", "konsul-before"},
	{"konsul-secure", "konsul-before-secure"},
	// the cost of Consul's API, and of TLS and authentication
	{"konsul-v1", "konsul-http"},
	{"konsul-v1", "konsul"},
	{"konsul-http-secure", "konsul-http"},
	{"konsul-secure", "konsul"},
	{"etcd-secure", "etcd"},
}

// figure selects one number of a measurement.
type figure func(measurement) float64

func throughputOf(m measurement) float64 { return m.OpsPerSec }
func serverCPUOf(m measurement) float64  { return m.ServerCPU }
func p99Of(m measurement) float64        { return float64(m.P99) }
func writtenOf(m measurement) float64    { return m.Written }
func residentOf(m measurement) float64   { return float64(m.Memory.Resident) }

// ratios returns a figure of the system relative to that of base for each repetition, in ascending
// order. The measurements of a repetition ran one after the other, which reduces the effect of
// changes in the machine's speed.
func ratios(all []measurement, of figure, system, base, workload string, clients int) (list []float64) {
	other := map[int]float64{}
	for _, x := range repetitions(all, base, workload, clients) {
		other[x.Repetition] = of(x)
	}
	for _, x := range repetitions(all, system, workload, clients) {
		if divisor := other[x.Repetition]; divisor > 0 {
			list = append(list, of(x)/divisor)
		}
	}
	slices.Sort(list)
	return list
}

// spread is the cell with the median, the lowest and the highest of sorted ratios.
func spread(r []float64) string {
	if len(r) == 0 {
		return ""
	}
	return fmt.Sprintf("**%.2f** (%.2f to %.2f)", r[len(r)/2], r[0], r[len(r)-1])
}

func median[T cmp.Ordered](list []measurement, of func(measurement) T) T {
	var values []T
	for _, m := range list {
		values = append(values, of(m))
	}
	return middle(values)
}

func middle[T cmp.Ordered](values []T) T {
	slices.Sort(values)
	return values[len(values)/2]
}

// report prints the tables and writes the requested files.
func report(cfg *config, systems []system, all []measurement) error {
	var b bytes.Buffer
	describe(&b, cfg, systems)
	ratioTables(&b, cfg, all)
	medianTable(&b, cfg, systems, all)
	missedWrites(&b, all)
	maintenanceTable(&b, cfg, all)
	if cfg.idle > 0 {
		idleTable(&b, cfg, systems)
	}
	if cfg.plotFile != "" {
		brief := func(s system) bool { return slices.Contains(cfg.brief, s.name()) }
		plotted := slices.DeleteFunc(slices.Clone(systems), brief)
		if err := os.WriteFile(cfg.plotFile, plot(cfg, plotted, all), 0o644); err != nil {
			return err
		}
	}
	if _, err := os.Stdout.Write(b.Bytes()); err != nil {
		return err
	}
	if cfg.markdownFile != "" {
		if err := os.WriteFile(cfg.markdownFile, b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	if cfg.jsonFile == "" {
		return nil
	}
	versions := map[string]string{}
	for _, s := range systems {
		versions[s.name()] = s.version()
	}
	results := map[string]any{
		"versions":     versions,
		"cpus":         runtime.NumCPU(),
		"value_size":   cfg.valueSize,
		"key_length":   cfg.keyLength,
		"connection":   cfg.connection,
		"keys":         cfg.keys,
		"seconds":      cfg.duration.Seconds(),
		"measurements": all,
	}
	js, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(cfg.jsonFile, js, 0o644)
}

// describe prints the conditions of the run.
func describe(w io.Writer, cfg *config, systems []system) {
	for _, s := range systems {
		fmt.Fprintf(w, "- `%s`: %s; %s\n", s.name(), s.version(), s.load())
	}
	fmt.Fprintf(w,
		"\n%d members each, %d processors for the servers and the load, %d keys with values of %d bytes, %d x %s.\n",
		cfg.size(), runtime.NumCPU(), cfg.keys, cfg.valueSize, cfg.repetitions, cfg.duration)
	fmt.Fprintf(w, "A key has %d bytes. The connections of single requests: %s.\n", cfg.keyLength, cfg.connection)
	if cfg.roundTrip > 0 {
		fmt.Fprintf(w, "A proxy adds %s to each round trip between members.\n", cfg.roundTrip)
	}
	if cfg.leaderOnly {
		fmt.Fprintln(w, "All requests go to the leader.")
	}
}

func ratioTables(w io.Writer, cfg *config, all []measurement) {
	for _, p := range pairs {
		ratioTable(w, cfg, all, p.system, p.base)
	}
}

// missedWrites names the measurements in which the lists had fewer writes beside them than planned.
func missedWrites(w io.Writer, all []measurement) {
	for _, m := range all {
		if planned := workloads[m.Workload].writer; planned.missed(m.WritesPerSec) {
			fmt.Fprintf(w, "\n**The writer missed its rate** in %s, repetition %d, on `%s`: %.0f of %d a second.\n",
				m.Workload, m.Repetition, m.System, m.WritesPerSec, planned.rate)
		}
	}
}

// ratioTable prints the ratios of a system to a base, if both were measured.
func ratioTable(w io.Writer, cfg *config, all []measurement, system, base string) {
	measured := func(name string) bool {
		return slices.ContainsFunc(all, func(m measurement) bool { return m.System == name })
	}
	if !measured(system) || !measured(base) {
		return
	}
	fmt.Fprintf(w, "\n`%s` / `%s`, the median of the pairs (the lowest to the highest):\n\n", system, base)
	fmt.Fprintln(w, "| workload | callers | ops/s | servers' CPU | p99 | resident memory | bytes to disk |")
	fmt.Fprintln(w, "|---|--:|--:|--:|--:|--:|--:|")
	for _, name := range cfg.workloads {
		for _, clients := range cfg.clientsOf(name) {
			if repetitions(all, system, name, clients) == nil || repetitions(all, base, name, clients) == nil {
				continue
			}
			fmt.Fprintf(w, "| %s | %d |", name, clients)
			for _, of := range []figure{throughputOf, serverCPUOf, p99Of, residentOf, writtenOf} {
				fmt.Fprintf(w, " %s |", spread(ratios(all, of, system, base, name, clients)))
			}
			fmt.Fprintln(w)
		}
	}
}

func medianTable(w io.Writer, cfg *config, systems []system, all []measurement) {
	fmt.Fprint(w, "\nThe medians of each system:\n\n")
	fmt.Fprintln(w, "| workload | callers | system | ops/s | servers' CPU, us/op | load's CPU, "+
		"us/op | p50 ms | p99 ms | p99.9 ms | resident MB | anonymous MB | a node's bytes/op | failed |")
	fmt.Fprintln(w, "|---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, name := range cfg.workloads {
		for _, clients := range cfg.clientsOf(name) {
			for _, s := range systems {
				m, ok := medians(all, s.name(), name, clients)
				if !ok {
					continue
				}
				fmt.Fprintf(w, "| %s | %d | %s | %.0f | %.1f | %.1f | %s | %s | %s | %d | %d | %.0f | %d |\n",
					name, clients, s.name(),
					m.OpsPerSec, m.ServerCPU, m.GenCPU, ms(m.P50), ms(m.P99), ms(m.P999),
					m.Memory.Resident/1e6, m.Memory.Anonymous/1e6, m.Written, m.Failed)
			}
		}
	}
}

// idleTable prints the current memory of the systems.
func idleTable(w io.Writer, cfg *config, systems []system) {
	fmt.Fprintf(w, "\n| after %s without load | resident MB | anonymous MB |\n|---|--:|--:|\n", cfg.idle)
	for _, s := range systems {
		if s.running() != nil {
			continue // the last workload has not used it
		}
		m := largestMemory(s)
		fmt.Fprintf(w, "| %s | %d | %d |\n", s.name(), m.Resident/1e6, m.Anonymous/1e6)
	}
}

func ms(us int64) string { return fmt.Sprintf("%.2f", float64(us)/1000) }
