package compare

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/test/harness"
)

// The workloads: put and mixed are spread over all members, reads go to the leader only.
var allWorkloads = []string{"put", "get", "get-stale", "mixed", "get-large", "list", "list-versions"}

type workload struct {
	kind       loadgen.Workload
	one, stale bool
	// own are the keys of the workload. If it is zero, the workload uses those of the options.
	own dataset
}

var workloads = map[string]workload{
	"put":       {kind: loadgen.WorkloadPut},
	"get":       {kind: loadgen.WorkloadGet, one: true},
	"get-stale": {kind: loadgen.WorkloadGet, one: true, stale: true},
	"mixed":     {kind: loadgen.WorkloadMixed},

	"get-large": {kind: loadgen.WorkloadGet, one: true,
		own: dataset{first: 9_000_000_000, keys: 500, valueSize: 64 << 10, versions: 1}},
	"list": {kind: loadgen.WorkloadGet, one: true,
		own: dataset{first: 9_100_000_000, keys: loadgen.ListSize, valueSize: 256, versions: 1, list: true}},
	"list-versions": {kind: loadgen.WorkloadGet, one: true,
		own: dataset{first: 9_200_000_000, keys: loadgen.ListSize, valueSize: 256, versions: 41, list: true}},
}

// measurement is one system under one load for one duration.
type measurement struct {
	System     string `json:"system"`
	Workload   string `json:"workload"`
	Clients    int    `json:"clients"`
	Repetition int    `json:"repetition"`

	OpsPerSec   float64          `json:"ops_per_s"`
	ServerCPU   float64          `json:"server_cpu_us_per_op"` // of all members, user and system time
	GenCPU      float64          `json:"client_cpu_us_per_op"`
	P50         int64            `json:"p50_us"`
	P99         int64            `json:"p99_us"`
	P999        int64            `json:"p99.9_us"`
	Failed      int64            `json:"failed"`
	Errors      map[string]int64 `json:"errors,omitempty"`
	IdleServers float64          `json:"other_servers_cpu_percent"` // CPU of the idle system's servers, in percent of one processor
}

func (m measurement) String() string {
	return fmt.Sprintf("%-13s %-13s %4d clients  #%d  %8.0f ops/s  %6.1f us of servers' CPU per op  p99 %d us  %d failed",
		m.System, m.Workload, m.Clients, m.Repetition, m.OpsPerSec, m.ServerCPU, m.P99, m.Failed)
}

// measureAll runs all measurements. The systems alternate within each repetition, and so does
// the first one, so that changes in the machine's speed affect both.
func measureAll(ctx context.Context, cfg *config, systems []system) (all []measurement, err error) {
	if err := cfg.dataset().write(ctx, systems); err != nil {
		return nil, err
	}
	for _, name := range cfg.workloads {
		w, ok := workloads[name]
		if !ok {
			return nil, fmt.Errorf("unknown workload %q: use one of %v", name, allWorkloads)
		}
		if err := w.own.write(ctx, systems); err != nil {
			return nil, err
		}
		for _, clients := range cfg.clients {
			for rep := range cfg.repetitions {
				for i := range systems {
					s := systems[(i+rep)%len(systems)]
					s.turn(rep)
					m, err := measure(ctx, cfg, s, systems, name, clients)
					if err != nil {
						return nil, fmt.Errorf("%s, %s, %d clients: %w", s.name(), name, clients, err)
					}
					m.Repetition = rep + 1
					all = append(all, m)
					fmt.Fprintln(os.Stderr, m)
				}
			}
		}
	}
	return all, nil
}

// turned returns the members with the leader first, rotated by n. The order of the others
// stays. So over the repetitions a single client uses all members, and in a pair of
// measurements the clients of both systems use the same kind of member: a write through a
// follower takes one more step.
func turned(addresses []string, leader string, n int) []string {
	sorted := slices.Sorted(slices.Values(addresses))
	n += max(slices.Index(sorted, leader), 0)
	n %= len(sorted)
	return slices.Concat(sorted[n:], sorted[:n])
}

func measure(ctx context.Context, cfg *config, s system, systems []system, name string, clients int) (measurement, error) {
	w := workloads[name]
	load := loadgen.Config{Target: s.target(w.one, w.stale), Workload: w.kind, Clients: clients, Duration: cfg.warmup,
		Keys: cfg.keys, ValueSize: cfg.valueSize, Seed: uint64(time.Now().UnixNano())} //nolint:forbidigo // a seed
	if w.own.keys > 0 {
		load.Target = w.own.on(load.Target)
		load.Keys = w.own.keys
	}
	if cfg.warmup > 0 {
		if _, err := loadgen.Run(ctx, load); err != nil {
			return measurement{}, err
		}
	}
	load.Duration = cfg.duration
	load.Seed++
	servers := cpuOf(s)
	others := cpuOfOthers(s, systems)
	own := ownCPU()
	begin := time.Now()
	r, err := loadgen.Run(ctx, load)
	if err != nil {
		return measurement{}, err
	}
	if ctx.Err() != nil {
		return measurement{}, ctx.Err()
	}
	wall := time.Since(begin)
	servers = cpuOf(s) - servers
	others = cpuOfOthers(s, systems) - others
	own = ownCPU() - own
	ops := float64(max(r.Succeeded, 1))
	return measurement{System: s.name(), Workload: name, Clients: clients, OpsPerSec: r.OpsPerSec,
		ServerCPU: micros(servers) / ops, GenCPU: micros(own) / ops, IdleServers: 100 * others.Seconds() / wall.Seconds(),
		P50: r.Latency.P50, P99: r.Latency.P99, P999: r.Latency.P999, Failed: r.Failed, Errors: r.Errors}, nil
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// cpuOf returns the CPU time that a system's members have used.
func cpuOf(s system) (sum time.Duration) {
	for _, pid := range s.pids() {
		d, err := harness.ProcessCPU(pid)
		if err == nil { // the failure of a member shows as failed operations
			sum += d
		}
	}
	return sum
}

func cpuOfOthers(not system, systems []system) (sum time.Duration) {
	for _, s := range systems {
		if s != not {
			sum += cpuOf(s)
		}
	}
	return sum
}

// ownCPU returns the CPU time of this process, the load generator.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// memory is in bytes. The resident memory includes pages of mapped files, which the kernel can
// drop.
type memory struct{ resident, anonymous int64 }

// memoryOf returns the memory of the largest member of each system.
func memoryOf(systems []system) map[string]memory {
	all := map[string]memory{}
	for _, s := range systems {
		for _, pid := range s.pids() {
			resident, _ := harness.ProcessResident(pid) // a failed member shows as failed operations
			anonymous, _ := harness.ProcessMemory(pid)
			if resident > all[s.name()].resident {
				all[s.name()] = memory{resident, anonymous}
			}
		}
	}
	return all
}
