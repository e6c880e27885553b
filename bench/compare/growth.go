package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// The load of the benchmark "growth".
const (
	storedValueSize = 1 << 10
	// The small puts go to keys of their own, which follow all stored keys.
	smallPuts, smallKeys, smallValueSize, smallWriters = 100_000, 1000, 50, 64
	firstSmallKey                                      = loadgen.MaxKeys - smallKeys
	// putsBeforeKill are the writes that a node may have to replay at its restart.
	putsBeforeKill = 5000
	coldGets       = 200
)

// A node has settled when it writes less than settledBytes in settleTime. That is longer than the
// 20 s after which an idle Konsul node takes an early snapshot.
const (
	settleTime   = 25 * time.Second
	settledBytes = 1 << 20
)

// growthRun measures how the costs of a single node depend on the size of its store.
type growthRun struct {
	cfg       config
	megabytes []int // in rising order
}

// growthRow has the costs of one system with one size.
type growthRow struct {
	system    string
	megabytes int
	// anonymous is the memory of the idle node, and written what the small puts made it write.
	anonymous, written int64
	// idleCPU is the share of a processor that the idle node uses.
	idleCPU float64
	restart time.Duration
	// coldGet is the mean time of a get after the restart, and coldBytes what it read from the
	// disk.
	coldGet   time.Duration
	coldBytes int64
}

func runGrowth(ctx context.Context, args []string, etcd EtcdClient) (err error) {
	g := growthRun{cfg: config{etcdClient: etcd, members: 1}}
	f := flag.NewFlagSet("bench growth", flag.ContinueOnError)
	f.StringVar(&g.cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&g.cfg.before, "before", "bin/konsul-before", "the binary of the system konsul-before")
	f.StringVar(&g.cfg.dir, "dir", ".", "directory for temporary data; it needs three times the largest size")
	f.StringVar(&g.cfg.plotFile, "plot", "bin/growth.svg", "draw the results into this SVG file")
	f.DurationVar(&g.cfg.idle, "idle", 30*time.Second, "how long the CPU time of an idle node is measured")
	systems := f.String("systems", "konsul,etcd", "systems to compare; also konsul-before")
	sizes := f.String("megabytes", "100,1000,10000", "sizes of the values in the store")
	if err := f.Parse(args); err != nil {
		return err
	}
	g.cfg.systems, err = parseSystems(*systems, "konsul", "konsul-before", "etcd")
	if err != nil {
		return err
	}
	g.megabytes, err = numbers(*sizes)
	if err != nil {
		return fmt.Errorf("megabytes: %w", err)
	}
	if g.cfg.idle <= 0 {
		return errors.New("idle must be above 0")
	}
	slices.Sort(g.megabytes)
	return g.cfg.isolated(func() error { return g.run(ctx) })
}

func (g *growthRun) run(ctx context.Context) error {
	var rows []growthRow
	for _, name := range g.cfg.systems {
		err := withCluster(ctx, g.cfg, name, func(s system) error {
			fmt.Printf("- `%s`: %s\n", s.name(), s.version())
			measured, err := g.grow(ctx, s)
			rows = append(rows, measured...)
			return err
		})
		if err != nil {
			printGrowth(os.Stdout, rows)
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	printGrowth(os.Stdout, rows)
	if g.cfg.plotFile == "" {
		return nil
	}
	return os.WriteFile(g.cfg.plotFile, plotGrowth(g.cfg.systems, g.megabytes, rows), 0o600)
}

// grow fills one node up to each size in turn, and measures it.
func (g *growthRun) grow(ctx context.Context, s system) (rows []growthRow, err error) {
	var stored uint64
	for _, megabytes := range g.megabytes {
		if s.name() == "etcd" && int64(megabytes)*1e6 > etcdQuota {
			fmt.Printf("- `etcd` has no row for %d MB: its largest recommended quota is 8 GiB\n", megabytes)
			continue
		}
		keys := uint64(megabytes) * 1e6 / storedValueSize
		added := dataset{first: stored, keys: keys - stored, valueSize: storedValueSize, compressible: true}
		if err := preload(ctx, added, s); err != nil {
			return rows, fmt.Errorf("loading %d MB: %w", megabytes, err)
		}
		stored = keys
		row := growthRow{system: s.name(), megabytes: megabytes}
		if err := g.measure(ctx, s, keys, &row); err != nil {
			return rows, fmt.Errorf("with %d MB: %w", megabytes, err)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// measure fills in the costs of a node that has so many keys.
func (g *growthRun) measure(ctx context.Context, s system, keys uint64, row *growthRow) error {
	before, err := settle(ctx, s)
	if err != nil {
		return err
	}
	if err := putSmall(ctx, s, smallPuts); err != nil {
		return err
	}
	after, err := settle(ctx, s)
	if err != nil {
		return err
	}
	row.written = after - before

	cpu := cpuOf(s)
	if err := sleep.For(ctx, g.cfg.idle); err != nil {
		return err
	}
	row.idleCPU = float64(cpuOf(s)-cpu) / float64(g.cfg.idle)
	row.anonymous = largestMemory(s).Anonymous

	row.restart, err = g.restartCold(ctx, s)
	if err != nil {
		return err
	}
	row.coldGet, row.coldBytes, err = getCold(ctx, s, keys)
	return err
}

// settle waits until the work that follows writes has ended. It returns the bytes that the node has
// written since its start.
func settle(ctx context.Context, s system) (int64, error) {
	written, err := bytesWritten(s)
	for err == nil {
		before := written
		if err := sleep.For(ctx, settleTime); err != nil {
			return 0, err
		}
		written, err = bytesWritten(s)
		if written-before < settledBytes {
			break
		}
	}
	return written, err
}

func putSmall(ctx context.Context, s system, puts int64) error {
	target, err := s.connect(s.members(0), clientOptions{})
	if err != nil {
		return err
	}
	defer target.Close()
	result, err := loadgen.Run(ctx, loadgen.Config{
		Target: dataset{first: firstSmallKey}.on(target), Workload: loadgen.WorkloadPut,
		Clients: smallWriters, Requests: puts, Keys: smallKeys, ValueSize: smallValueSize,
	})
	if err != nil {
		return err
	}
	if len(result.Errors) > 0 {
		return fmt.Errorf("small puts have failed: %v", result.Errors)
	}
	return nil
}

// restartCold kills the node after some writes, and removes its files from the page cache. It
// returns the time from the next start until the node has served a linearizable get.
func (g *growthRun) restartCold(ctx context.Context, s system) (time.Duration, error) {
	if err := putSmall(ctx, s, putsBeforeKill); err != nil {
		return 0, err
	}
	if err := s.process(0).Kill(); err != nil {
		return 0, err
	}
	if err := evictFromPageCache(filepath.Join(g.cfg.dir, s.name())); err != nil {
		return 0, err
	}
	begin := time.Now()
	if err := s.startAgain(0); err != nil {
		return 0, err
	}
	if _, err := s.findLeader(ctx); err != nil {
		return 0, err
	}
	if err := getEach(ctx, s, []uint64{0}); err != nil {
		return 0, err
	}
	return time.Since(begin), nil
}

// getCold reads random keys right after restartCold, and returns the mean time and bytes from the
// disk of a get.
func getCold(ctx context.Context, s system, keys uint64) (took time.Duration, read int64, err error) {
	random := rand.New(rand.NewPCG(1, keys))
	wanted := make([]uint64, coldGets)
	for i := range wanted {
		wanted[i] = random.Uint64N(keys)
	}
	pid := s.pids()[0]
	before, err := procNumber(pid, "io", "read_bytes")
	if err != nil {
		return 0, 0, err
	}
	begin := time.Now()
	if err := getEach(ctx, s, wanted); err != nil {
		return 0, 0, err
	}
	took = time.Since(begin)
	after, err := procNumber(pid, "io", "read_bytes")
	return took / coldGets, (after - before) / coldGets, err
}

// getEach reads keys one after the other. A missing key is an error.
func getEach(ctx context.Context, s system, keys []uint64) error {
	target, err := s.connect(s.members(0), clientOptions{})
	if err != nil {
		return err
	}
	defer target.Close()
	w, err := target.NewWorker(ctx, 0)
	if err != nil {
		return err
	}
	defer w.Close()
	for _, key := range keys {
		if err := w.Do(ctx, &loadgen.Op{Kind: loadgen.Get, Key: key}); err != nil {
			return fmt.Errorf("reading key %d: %w", key, err)
		}
	}
	return nil
}
