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
	"strings"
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
	m.IdleServers = median(list, func(x measurement) float64 { return x.IdleServers })
	m.P50 = median(list, func(x measurement) int64 { return x.P50 })
	m.P99 = median(list, func(x measurement) int64 { return x.P99 })
	m.P999 = median(list, func(x measurement) int64 { return x.P999 })
	return m, true
}

// bases are the systems that each one is compared with: the other product, and the same one without
// TLS and authentication or with its native API.
var bases = map[string][]string{"konsul": {"etcd", "konsul-before"}, "konsul-v1": {"konsul"}, "konsul-secure": {"konsul", "etcd-secure", "konsul-before-secure"}, "etcd-secure": {"etcd"}}

// figure selects one number of a measurement.
type figure func(measurement) float64

func throughputOf(m measurement) float64 { return m.OpsPerSec }
func serverCPUOf(m measurement) float64  { return m.ServerCPU }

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

// compared is the cell with the ratios of a system to its bases.
func compared(all []measurement, of figure, system, workload string, clients int) string {
	var parts []string
	for _, base := range bases[system] {
		if r := ratios(all, of, system, base, workload, clients); len(r) > 0 {
			parts = append(parts, fmt.Sprintf("%s **%.2f** (%.2f to %.2f)", base, r[len(r)/2], r[len(r)/4], r[len(r)-1-len(r)/4]))
		}
	}
	return strings.Join(parts, ", ")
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

// report prints the table and writes the requested files.
func report(cfg *config, systems []system, all []measurement, loaded, idle map[string]memory) error {
	var b bytes.Buffer
	table(&b, cfg, systems, all)
	fmt.Fprintf(&b, "\n| largest member, MB | resident after the load | of that anonymous | resident after %s more | of that anonymous |\n|---|--:|--:|--:|--:|\n", cfg.idle)
	for _, s := range systems {
		l := loaded[s.name()]
		i := idle[s.name()]
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %d |\n", s.name(), l.resident/1e6, l.anonymous/1e6, i.resident/1e6, i.anonymous/1e6)
	}
	if cfg.plotFile != "" {
		if err := os.WriteFile(cfg.plotFile, plot(bars(cfg, all, idle)), 0o644); err != nil {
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
	js, err := json.MarshalIndent(map[string]any{"versions": versions, "cpus": runtime.NumCPU(), "value_size": cfg.valueSize, "keys": cfg.keys,
		"seconds": cfg.duration.Seconds(), "measurements": all}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(cfg.jsonFile, js, 0o644)
}

func table(w io.Writer, cfg *config, systems []system, all []measurement) {
	for _, s := range systems {
		fmt.Fprintf(w, "%s: %s, %d members\n", s.name(), s.version(), cfg.size())
	}
	fmt.Fprintf(w, "\n%d processors for the servers and the load; values of %d bytes, %d keys; medians of %d x %s; the ratio is the median of the pairs, with their middle half.\n\n", runtime.NumCPU(), cfg.valueSize, cfg.keys, cfg.repetitions, cfg.duration)
	fmt.Fprintln(w, "| workload | clients | system | ops/s | ratio to | servers' CPU, us/op | ratio to | load's CPU, us/op | p50 ms | p99 ms | p99.9 ms | failed |")
	fmt.Fprintln(w, "|---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, name := range cfg.workloads {
		for _, clients := range cfg.clients {
			for _, s := range systems {
				m, ok := medians(all, s.name(), name, clients)
				if !ok {
					continue
				}
				fmt.Fprintln(w, "| "+strings.Join([]string{name, fmt.Sprint(clients), s.name(), fmt.Sprintf("%.0f", m.OpsPerSec), compared(all, throughputOf, s.name(), name, clients),
					fmt.Sprintf("%.1f", m.ServerCPU), compared(all, serverCPUOf, s.name(), name, clients),
					fmt.Sprintf("%.1f", m.GenCPU), ms(m.P50), ms(m.P99), ms(m.P999), fmt.Sprint(m.Failed)}, " | ")+" |")
			}
		}
	}
}

func ms(us int64) string { return fmt.Sprintf("%.2f", float64(us)/1000) }
