package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/test/harness"
)

// The systems that only the benchmark "aging" has.
const withIncrements, afterBackup = "konsul-continuous", "konsul-after-backup"

const quarters, agingWriters, agingReaders = 4, 256, 16

// aging measures whether clusters get slower during a long run of puts.
type aging struct {
	cfg     config
	puts    int64
	systems []system
}

func runAging(ctx context.Context, args []string, etcd EtcdClient) error {
	a := aging{cfg: config{etcdClient: etcd, valueSize: defaultValueSize, repetitions: members}}
	f := flag.NewFlagSet("bench aging", flag.ContinueOnError)
	f.StringVar(&a.cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&a.cfg.dir, "dir", ".", "directory for temporary data, on the disk to measure")
	f.Int64Var(&a.puts, "puts", 2_000_000, "puts to each system")
	f.Uint64Var(&a.cfg.keys, "keys", 100_000, "number of different keys, a multiple of 1000")
	f.DurationVar(&a.cfg.duration, "duration", 3*time.Second, "duration of one measurement of lists")
	f.BoolVar(&a.cfg.leaderOnly, "leader", false, "give the clients only the leader's address")
	systems := f.String("systems", "konsul,etcd", "systems to compare; also "+withIncrements+" and "+afterBackup)
	if err := f.Parse(args); err != nil {
		return err
	}
	if a.puts < quarters || a.cfg.keys == 0 || a.cfg.keys%loadgen.ListSize != 0 {
		return errors.New("puts must be at least 4, and keys a multiple of 1000")
	}
	a.cfg.systems = strings.Split(*systems, ",")
	return a.cfg.isolated(func() error { return a.run(ctx) })
}

func (a *aging) run(ctx context.Context) error {
	bucket := s3test.Start()
	defer bucket.Close()
	for _, name := range a.cfg.systems {
		s, err := a.start(ctx, name, bucket.Env())
		if err != nil {
			return err
		}
		defer s.stop()
		a.systems = append(a.systems, s)
		fmt.Printf("- `%s`: %s; %s\n", s.name(), s.version(), s.load())
		if err := a.prepare(ctx, s); err != nil {
			return fmt.Errorf("preparing %s: %w", name, err)
		}
	}
	puts, err := a.inTurns(ctx, quarters, a.put)
	if err != nil {
		return err
	}
	a.printPuts(puts)
	lists, err := a.inTurns(ctx, a.cfg.repetitions, a.list)
	if err != nil {
		return err
	}
	a.printLists(lists)
	return nil
}

func (a *aging) start(ctx context.Context, name string, bucketEnv []string) (system, error) {
	dir := filepath.Join(a.cfg.dir, name)
	switch name {
	case "konsul", afterBackup:
		return startKonsul(ctx, &a.cfg, dir, name, false)
	case withIncrements:
		env := append(bucketEnv, "KONSUL_BACKUP_DESTINATION="+destination)
		return startKonsul(ctx, &a.cfg, dir, name, false, env...)
	case "etcd":
		if a.cfg.etcdClient == nil {
			return nil, errors.New("this command has no etcd client: use `make bench`")
		}
		return startEtcd(ctx, &a.cfg, dir, name)
	}
	return nil, fmt.Errorf("unknown system %q: -h lists the systems", name)
}

// prepare writes each key once, and completes the system's first backups.
func (a *aging) prepare(ctx context.Context, s system) error {
	err := preload(ctx, a.cfg.dataset(), s)
	if err != nil {
		return err
	}
	switch s.name() {
	case withIncrements:
		err = awaitIncrement(ctx, s.(*konsul))
	case afterBackup:
		_, err = saveFromFollower(ctx, s.(*konsul))
	}
	awaitQuiet(ctx, func() []time.Duration { return cpuOfEach(s) })
	return err
}

// inTurns measures each system in each round. The first system changes.
func (a *aging) inTurns(
	ctx context.Context, rounds int, measure func(context.Context, trial) (measurement, error),
) (all []measurement, err error) {
	for round := range rounds {
		for i := range a.systems {
			s := a.systems[(i+round)%len(a.systems)]
			m, err := measure(ctx, trial{system: s, all: a.systems, repetition: round + 1})
			if err != nil {
				return nil, fmt.Errorf("%s, round %d: %w", s.name(), round+1, err)
			}
			fmt.Fprintln(os.Stderr, m)
			all = append(all, m)
		}
	}
	return all, nil
}

// put measures a quarter. All quarters use the same follower, so that they can be compared.
func (a *aging) put(ctx context.Context, t trial) (m measurement, err error) {
	s := t.system
	t.workload, t.clients, t.addresses = "put", agingWriters, a.cfg.addressesOf(s, 1)
	target, err := s.connect(t.addresses, clientOptions{})
	if err != nil {
		return m, err
	}
	defer target.Close()
	before, err := bytesWritten(s)
	if err != nil {
		return m, err
	}
	m, err = t.run(ctx, loadgen.Config{Target: target, Workload: loadgen.WorkloadPut, Clients: t.clients,
		Requests: a.puts / quarters, Keys: a.cfg.keys, ValueSize: a.cfg.valueSize, Seed: uint64(t.repetition)})
	if err != nil {
		return m, err
	}
	puts := float64(a.puts/quarters - m.Failed)
	if s.name() == withIncrements { // the last increment is a cost of this quarter
		cpu := cpuOf(s)
		if err := awaitIncrement(ctx, s.(*konsul)); err != nil {
			return m, err
		}
		m.ServerCPU += micros(cpuOf(s)-cpu) / puts
	}
	after, err := bytesWritten(s)
	m.Written = float64(after-before) / members / puts
	return m, err
}

// list measures lists of the keys that the puts have changed.
func (a *aging) list(ctx context.Context, t trial) (measurement, error) {
	t.workload, t.clients, t.addresses = "list", agingReaders, a.cfg.addressesOf(t.system, t.repetition)
	target, err := t.system.connect(t.addresses, clientOptions{})
	if err != nil {
		return measurement{}, err
	}
	defer target.Close()
	return t.run(ctx, loadgen.Config{Target: dataset{list: true}.on(target), Workload: loadgen.WorkloadGet,
		Clients: t.clients, Duration: a.cfg.duration, Keys: a.cfg.keys, Seed: uint64(t.repetition)})
}

// awaitIncrement waits until the backups include all writes. It fails unless they are one chain.
func awaitIncrement(ctx context.Context, k *konsul) error {
	c, err := client.New(client.Config{Addresses: []string{k.leader}})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	last, err := c.Put(ctx, "last", nil)
	if err != nil {
		return err
	}
	var ranges []client.BackupRange
	err = k.ready(ctx, func() error {
		harness.Hold(ctx, time.Second) // a listing costs the leader CPU time
		list, err := c.Backups().List(ctx)
		if err != nil {
			return err
		}
		if list.Destination != nil {
			ranges = list.Destination.Ranges
		}
		if len(ranges) == 0 || ranges[len(ranges)-1].ToIndex < last.ModifyIndex {
			return fmt.Errorf("the backups lack index %d: %+v", last.ModifyIndex, list.Destination)
		}
		return nil
	})
	if err == nil && (len(ranges) > 1 || ranges[0].Broken) {
		return fmt.Errorf("the backups are not one full backup with its increments: %+v", ranges)
	}
	return err
}

// bytesWritten returns the bytes that all members have written to the disk, also through maps.
func bytesWritten(s system) (sum int64, err error) {
	for _, pid := range s.pids() {
		n, err := procNumber(pid, "io", "write_bytes")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// procNumber returns a field from a file of a process; see proc(5).
func procNumber(pid int, file, field string) (n int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\n"+field+":")
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return 0, fmt.Errorf("reading %s of process %d: %w", field, pid, err)
	}
	return n, nil
}

func (a *aging) printPuts(all []measurement) {
	fmt.Printf("\n%d puts of %d bytes on %d keys by %d callers:\n\n", a.puts, a.cfg.valueSize, a.cfg.keys, agingWriters)
	fmt.Println("| system | quarter | puts/s | to etcd's | servers' CPU, " +
		"us/put | a node's bytes/put | resident MB | anonymous MB | failed |")
	fmt.Println("|---|--:|--:|--:|--:|--:|--:|--:|--:|")
	base := repetitions(all, "etcd", "put", agingWriters)
	for _, s := range a.systems {
		for i, m := range repetitions(all, s.name(), "put", agingWriters) {
			ratio := ""
			if base != nil {
				ratio = fmt.Sprintf("%.2f", m.OpsPerSec/base[i].OpsPerSec)
			}
			fmt.Printf("| %s | %d | %.0f | %s | %.1f | %.0f | %d | %d | %d |\n", m.System, m.Repetition, m.OpsPerSec,
				ratio, m.ServerCPU, m.Written, m.Memory.Resident/1e6, m.Memory.Anonymous/1e6, m.Failed)
		}
	}
}

func (a *aging) printLists(all []measurement) {
	fmt.Printf("\nLists of %d keys afterwards by %d callers:\n\n", loadgen.ListSize, agingReaders)
	fmt.Println("| system | lists/s | to etcd's | servers' CPU, us/list | failed |\n|---|--:|--:|--:|--:|")
	for _, s := range a.systems {
		m, _ := medians(all, s.name(), "list", agingReaders)
		ratio := spread(ratios(all, throughputOf, s.name(), "etcd", "list", agingReaders))
		fmt.Printf("| %s | %.0f | %s | %.0f | %d |\n", s.name(), m.OpsPerSec, ratio, m.ServerCPU, m.Failed)
	}
}
