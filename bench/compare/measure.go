package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/test/harness"
)

// measurement is one system under one load for one duration.
type measurement struct {
	System     string `json:"system"`
	Workload   string `json:"workload"`
	Clients    int    `json:"clients"`
	Repetition int    `json:"repetition"`

	OpsPerSec float64          `json:"ops_per_s"`
	ServerCPU float64          `json:"server_cpu_us_per_op"` // of all members, user and system time
	GenCPU    float64          `json:"client_cpu_us_per_op"`
	P50       int64            `json:"p50_us"`
	P99       int64            `json:"p99_us"`
	P999      int64            `json:"p99.9_us"`
	Succeeded int64            `json:"succeeded"`
	Failed    int64            `json:"failed"`
	Errors    map[string]int64 `json:"errors,omitempty"`
	// CPU of the idle system's servers, in percent of one processor
	IdleServers float64 `json:"other_servers_cpu_percent"`
	// AtLeader is set if the first address of the client is the leader's.
	AtLeader bool `json:"leader_first"`
	// Memory is that of the largest member, right after the load.
	Memory memory `json:"memory"`
	// Written is the mean of the bytes that the members wrote to the disk; 0 for reads.
	Written float64 `json:"written_bytes_per_op,omitzero"`
	// WritesPerSec is the rate that the writer of a list has achieved.
	WritesPerSec float64 `json:"writer_ops_per_s,omitzero"`
	// Members has the figures of each process, in the order of their start.
	Members []member `json:"members"`
	// Maintenance is nil unless the workload is long.
	Maintenance *maintenance `json:"maintenance,omitempty"`
}

// member is the share of one server in a measurement.
type member struct {
	CPU    float64 `json:"cpu_us_per_op"`
	Memory memory  `json:"memory"`
}

func (m measurement) String() string {
	s := fmt.Sprintf("%-18s %-14s %4d callers  #%d  %8.0f ops/s  %6.1f us of servers' CPU per op  "+
		"p99 %d us  %d MB  %d failed",
		m.System, m.Workload, m.Clients, m.Repetition, m.OpsPerSec, m.ServerCPU, m.P99, m.Memory.Resident/1e6, m.Failed)
	if rate := workloads[m.Workload].writer.rate; rate > 0 {
		s += fmt.Sprintf("  %.0f of %d writes/s", m.WritesPerSec, rate)
	}
	return s
}

// measureWorkload runs the measurements of a workload. The systems alternate within each
// repetition, and so does the first one, so that changes in the machine's speed affect both.
func measureWorkload(ctx context.Context, cfg *config, running []system, name string) (all []measurement, err error) {
	w := workloads[name]
	systems := slices.DeleteFunc(slices.Clone(running), func(s system) bool { return !cfg.runs(s.name(), name) })
	if err := w.own.write(ctx, systems); err != nil {
		return nil, err
	}
	for _, clients := range cfg.clientsOf(name) {
		for rep := range cfg.repetitions {
			for i := range systems {
				s := systems[(i+rep)%len(systems)]
				t := trial{
					system:     s,
					all:        running,
					addresses:  cfg.addressesOf(s, rep),
					workload:   name,
					clients:    clients,
					repetition: rep + 1,
				}
				m, err := t.measure(ctx, cfg)
				if err != nil {
					return nil, fmt.Errorf("%s, %s, %d callers: %w", s.name(), name, clients, err)
				}
				all = append(all, m)
				fmt.Fprintln(os.Stderr, m)
			}
		}
	}
	return all, nil
}

// clientsOf returns the numbers of callers of a workload.
func (c *config) clientsOf(workload string) []int {
	w := workloads[workload]
	if w.callers > 0 {
		return []int{w.callers}
	}
	if w.own.list {
		return c.listClients
	}
	return c.clients
}

// addressesOf returns the members that a client gets in a repetition, counted from 0. Konsul's
// client stays with the first one, and a request through a follower takes one more step. So each
// member is the first in turn.
func (c *config) addressesOf(s system, repetition int) []string {
	if c.leaderOnly {
		return s.members(0)[:1]
	}
	return s.members(c.firstTurn + repetition)
}

// turned returns the members with the leader first, rotated by n.
func turned(addresses []string, leader string, n int) []string {
	sorted := slices.Sorted(slices.Values(addresses))
	n += max(slices.Index(sorted, leader), 0)
	n %= len(sorted)
	return slices.Concat(sorted[n:], sorted[:n])
}

// trial describes one measurement.
type trial struct {
	system system
	// all are the running systems.
	all                 []system
	addresses           []string
	workload            string
	clients, repetition int
	// writes counts the writes beside the load; nil if the workload has no writer.
	writes *atomic.Int64
}

// measure connects, warms the system up, and measures it.
func (t trial) measure(ctx context.Context, cfg *config) (m measurement, err error) {
	w := workloads[t.workload]
	w.connection = cfg.connection
	target, err := t.system.connect(t.addresses, w.clientOptions)
	if err != nil {
		return measurement{}, err
	}
	defer target.Close()
	load := loadgen.Config{Target: target, Workload: w.kind, Clients: t.clients, Duration: cfg.warmup,
		Keys: cfg.keys, ValueSize: cfg.valueSize, Seed: uint64(time.Now().UnixNano())} //nolint:forbidigo // a seed
	if w.own.keys > 0 {
		load.Target = w.own.on(load.Target)
		load.Keys = w.own.keys
		load.ValueSize = w.own.valueSize
	}
	if w.txn {
		load.Target = swapTarget{target, t.clients, uint64(t.repetition) * load.Keys, make([]uint64, load.Keys)}
	}
	if w.watched {
		stop := watchAll(ctx, target, w.own)
		defer func() { err = errors.Join(err, stop(m.Succeeded)) }()
	}
	if w.writer.rate > 0 {
		// The writer is another program, so it does not share the client of the load.
		other, failed := t.system.connect(t.addresses, clientOptions{})
		if failed != nil {
			return measurement{}, failed
		}
		t.writes = new(atomic.Int64)
		stop := w.writer.start(ctx, other, w.own, t.writes)
		defer func() {
			err = errors.Join(err, stop(), other.Close())
			awaitQuiet(ctx, func() []time.Duration { return cpuOfEach(t.system) })
		}()
	}
	if cfg.warmup > 0 {
		if _, err := loadgen.Run(ctx, load); err != nil {
			return measurement{}, err
		}
	}
	load.Duration = cfg.duration
	load.Seed++
	k, ok := t.system.(*konsul)
	if !ok || cfg.profileDir == "" {
		return t.run(ctx, load)
	}
	name := fmt.Sprintf("%s-%s-%d-%d", k.name(), t.workload, t.clients, t.repetition)
	finish, err := k.profile(ctx, filepath.Join(cfg.profileDir, name), cfg.duration)
	if err != nil {
		return measurement{}, err
	}
	m, err = t.run(ctx, load)
	return m, errors.Join(err, finish())
}

// run runs the load and records what it costs.
func (t trial) run(ctx context.Context, load loadgen.Config) (measurement, error) {
	s := t.system
	before := cpuOfEach(s)
	others := cpuOfOthers(s, t.all)
	written, _ := bytesWritten(s) // 0 where the kernel does not count them
	own := ownCPU()
	writesPerSec := rateFromNow(t.writes)
	begin := time.Now()
	r, maintained, err := t.generate(ctx, load)
	if err := cmp.Or(err, ctx.Err(), s.running()); err != nil {
		return measurement{}, err
	}
	if r.Succeeded == 0 {
		return measurement{}, fmt.Errorf("no operation succeeded: %s", r.LastError)
	}
	ops := float64(r.Succeeded)
	m := measurement{
		System:      s.name(),
		Workload:    t.workload,
		Clients:     t.clients,
		Repetition:  t.repetition,
		OpsPerSec:   r.OpsPerSec,
		P50:         r.Latency.P50,
		P99:         r.Latency.P99,
		P999:        r.Latency.P999,
		Failed:      r.Failed,
		Errors:      r.Errors,
		Succeeded:   r.Succeeded,
		GenCPU:      micros(ownCPU()-own) / ops,
		IdleServers: 100 * (cpuOfOthers(s, t.all) - others).Seconds() / time.Since(begin).Seconds(),
		AtLeader:    t.addresses[0] == s.members(0)[0],
		Memory:      largestMemory(s),
		Maintenance: maintained,

		WritesPerSec: writesPerSec(),
	}
	used := cpuOfEach(s)
	if load.Workload != loadgen.WorkloadGet {
		used = awaitQuiet(ctx, func() []time.Duration { return cpuOfEach(s) })
		after, _ := bytesWritten(s)
		m.Written = float64(after-written) / float64(len(used)) / ops
	}
	for i, after := range used {
		cpu := micros(after-before[i]) / ops
		m.ServerCPU += cpu
		m.Members = append(m.Members, member{cpu, memoryOf(s.pids()[i])})
	}
	return m, nil
}

// rateFromNow returns a function for the growth of a counter in a second. A nil counter has none.
func rateFromNow(counter *atomic.Int64) func() float64 {
	if counter == nil {
		return func() float64 { return 0 }
	}
	first, begin := counter.Load(), time.Now()
	return func() float64 { return float64(counter.Load()-first) / time.Since(begin).Seconds() }
}

// generate runs the load. For a long workload it also returns the system's maintenance.
func (t trial) generate(ctx context.Context, load loadgen.Config) (r *loadgen.Result, m *maintenance, err error) {
	if !workloads[t.workload].long {
		r, err = loadgen.Run(ctx, load)
		return r, nil, err
	}
	m, err = observeMaintenance(ctx, t.system, load.Duration, func() (err error) {
		r, err = loadgen.Run(ctx, load)
		return err
	})
	return r, m, err
}

// A cluster is quiet if its members together use less than quietCPU in a second.
const (
	quietCPU       = 200 * time.Millisecond
	maxBusySeconds = 60
)

// awaitQuiet waits for the work that writes leave behind, such as compactions, and returns each
// member's CPU time at its end. Otherwise that work would be free, and slow down the next system.
func awaitQuiet(ctx context.Context, cpu func() []time.Duration) []time.Duration {
	used := cpu()
	for range maxBusySeconds {
		err := sleep.For(ctx, time.Second)
		later := cpu()
		if err != nil || total(later)-total(used) < quietCPU {
			break
		}
		used = later
	}
	return used
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// cpuOfEach returns the CPU time that each member of a system has used.
func cpuOfEach(s system) (list []time.Duration) {
	for _, pid := range s.pids() {
		d, _ := harness.ProcessCPU(pid) // running reports a member that has ended
		list = append(list, d)
	}
	return list
}

// cpuOf returns the CPU time that a system's members have used.
func cpuOf(s system) time.Duration { return total(cpuOfEach(s)) }

func total(list []time.Duration) (sum time.Duration) {
	for _, d := range list {
		sum += d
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
type memory struct {
	Resident  int64 `json:"resident"`
	Anonymous int64 `json:"anonymous"`
}

func memoryOf(pid int) memory {
	resident, _ := harness.ProcessResident(pid) // running reports a member that has ended
	anonymous, _ := harness.ProcessMemory(pid)
	return memory{resident, anonymous}
}

// largestMemory returns the memory of the largest member.
func largestMemory(s system) (largest memory) {
	for _, pid := range s.pids() {
		if m := memoryOf(pid); m.Resident > largest.Resident {
			largest = m
		}
	}
	return largest
}
