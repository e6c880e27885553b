package compare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/test/harness"
)

const (
	// A new etcd member often misses the answer to its first request, and then waits for
	// etcdJoinTimeout. So a join that takes as long is repeated, up to etcdJoins joins in all.
	etcdJoinTimeout = 7 * time.Second
	etcdJoins       = 5

	// memoryInterval is the time between two samples of the memory during a join or a restore.
	memoryInterval = 20 * time.Millisecond
)

// bulkCluster loads one system with one kind of data, and measures all that needs such a cluster.
type bulkCluster struct {
	*bulkRun
	system string
	data   bulkData
}

func (b bulkCluster) record(row bulkRow, figure float64) {
	b.table.add(row, b.data.name, b.system, figure)
}

func (b bulkCluster) backupFile() string { return filepath.Join(b.dir, "backup") }

// other returns the options for n more members, which have their own addresses and directories.
func (b bulkCluster) other(n int) config {
	cfg := b.config
	cfg.members = n
	cfg.network++
	cfg.dir = filepath.Join(b.dir, "other")
	return cfg
}

func (b bulkCluster) measure(ctx context.Context) error {
	defer os.Remove(b.backupFile())
	err := withCluster(ctx, b.config, b.system, func(s system) error {
		if err := b.load(ctx, s); err != nil {
			return fmt.Errorf("loading: %w", err)
		}
		// The join is first, so that it does not profit from the backup or the restore.
		if b.has(partJoin) {
			if err := b.join(ctx, s); err != nil {
				return fmt.Errorf("joining: %w", err)
			}
		}
		if b.has(partOnline, partOffline) {
			if err := b.saveBackup(ctx, s); err != nil {
				return fmt.Errorf("saving the backup: %w", err)
			}
		}
		if b.has(partOnline) {
			if err := b.restoreOnline(ctx, s); err != nil {
				return fmt.Errorf("restoring online: %w", err)
			}
		}
		return nil
	})
	if err == nil && b.has(partOffline) {
		err = b.restoreOffline(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", b.data.name, err)
	}
	return nil
}

// finishWork waits for the work that a step has left behind, which would slow down the next.
func finishWork(ctx context.Context, s system) {
	awaitQuiet(ctx, func() []time.Duration { return cpuOfEach(s) })
}

func (b bulkCluster) load(ctx context.Context, s system) error {
	before, err := bytesWritten(s)
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := putEach(ctx, b.data.dataset, s, b.addressesOf(s, 0), b.data.value); err != nil {
		return err
	}
	end := time.Now()
	b.record(rowLoading, end.Sub(begin).Seconds())
	finishWork(ctx, s)
	after, err := bytesWritten(s)
	if err != nil {
		return err
	}
	b.record(rowWritten, float64(after-before)/members/float64(b.data.bytes))
	if b.has(partDisk) {
		if err := sleep.For(ctx, b.idle-time.Since(end)); err != nil {
			return err
		}
		b.record(rowDisk, float64(s.diskUse())/float64(b.data.bytes))
	}
	return s.running()
}

// cost is the time of a step, and the most anonymous memory that one process had meanwhile.
type cost struct {
	took   time.Duration
	memory int64
}

func (c cost) mebibytes() float64 { return float64(c.memory) / (1 << 20) }

// startMeter begins to measure a step. Each call of stop returns the cost until the first call.
func startMeter(ctx context.Context) (stop func() cost) {
	ctx, cancel := context.WithCancel(ctx)
	begin := time.Now()
	var peak int64
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for sleep.For(ctx, memoryInterval) == nil {
			peak = max(peak, largestChild())
		}
	})
	return sync.OnceValue(func() cost {
		took := time.Since(begin)
		cancel()
		sampler.Wait()
		return cost{took, max(peak, largestChild())}
	})
}

// largestChild returns the anonymous memory of the largest program that the benchmark has started.
func largestChild() (largest int64) {
	lists, _ := filepath.Glob("/proc/self/task/*/children") // the pattern is valid
	own, _ := os.Readlink("/proc/self/exe")
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			// Until a child executes its program, it shares the memory of the benchmark.
			if program, _ := os.Readlink("/proc/" + field + "/exe"); program == own {
				continue
			}
			pid, _ := strconv.Atoi(field) // the kernel lists numbers
			largest = max(largest, memoryOf(pid).Anonymous)
		}
	}
	return largest
}

// startMembers measures new members until each serves the data. It verifies them, and calls last
// before it removes them.
func (b bulkCluster) startMembers(ctx context.Context, cfg config, last func() error) (cost, error) {
	stop := startMeter(ctx)
	err := withCluster(ctx, cfg, b.system, func(s system) error {
		if err := b.data.await(ctx, s); err != nil {
			return err
		}
		stop()
		return errors.Join(b.data.verify(ctx, s), last())
	})
	return stop(), err
}

func (b bulkCluster) join(ctx context.Context, s system) error {
	cfg := b.other(1)
	cfg.joins = s
	var fastest cost
	for try := range etcdJoins {
		remove, err := s.admit(ctx, hostsOf(cfg.network, numberOf(b.system), 1, false)[0])
		if err != nil {
			return err
		}
		c, err := b.startMembers(ctx, cfg, remove)
		if err != nil {
			return err
		}
		if try == 0 || c.took < fastest.took {
			fastest = c
		}
		if b.system != "etcd" || c.took < etcdJoinTimeout {
			break
		}
		fmt.Fprintf(os.Stderr, "etcd's join took %.2f s, which may include a timeout\n", c.took.Seconds())
	}
	b.record(rowJoin, fastest.took.Seconds())
	b.record(rowJoinMemory, fastest.mebibytes())
	return nil
}

func (b bulkCluster) saveBackup(ctx context.Context, s system) error {
	file, err := os.Create(b.backupFile())
	if err != nil {
		return err
	}
	err = s.download(ctx, file)
	// Without the sync, the kernel would write the file during a measurement.
	return errors.Join(err, file.Sync(), file.Close())
}

// restoreNew measures a new cluster of n members that begins with the backup.
func (b bulkCluster) restoreNew(ctx context.Context, n int) (cost, error) {
	cfg := b.other(n)
	cfg.backup = b.backupFile()
	return b.startMembers(ctx, cfg, func() error { return nil })
}

func (b bulkCluster) restoreOffline(ctx context.Context) error {
	c, err := b.restoreNew(ctx, 1)
	if err != nil {
		return fmt.Errorf("restoring offline: %w", err)
	}
	b.record(rowOffline, c.took.Seconds())
	b.record(rowOfflineMemory, c.mebibytes())
	return nil
}

// restoreOnline replaces the data of the cluster. etcd has to stop for that.
func (b bulkCluster) restoreOnline(ctx context.Context, s system) (err error) {
	var c cost
	var pause time.Duration
	if k, ok := s.(*konsul); ok {
		c, pause, err = b.restoreBesideWriters(ctx, k)
	} else {
		s.stop()
		c, err = b.restoreNew(ctx, members)
		pause = c.took
	}
	if err != nil {
		return err
	}
	b.record(rowPause, pause.Seconds())
	b.record(rowOnline, c.took.Seconds())
	b.record(rowOnlineMemory, c.mebibytes())
	return nil
}

// restoreBesideWriters also returns the worst client's longest time without a successful write.
func (b bulkCluster) restoreBesideWriters(ctx context.Context, k *konsul) (c cost, pause time.Duration, err error) {
	clients, err := connectEach(k, members)
	if err != nil {
		return c, 0, err
	}
	defer closeAll(clients)
	// Only the restore can bring the samples back.
	for _, key := range b.data.samples() {
		if err := callOnce(ctx, clients[0], loadgen.Op{Kind: loadgen.Delete, Key: b.data.first + key}); err != nil {
			return c, 0, err
		}
	}
	finishWork(ctx, k)
	var begin time.Time
	var elections uint64
	calls, err := writeDuring(ctx, clients, defaultValueSize, func() (err error) {
		harness.Hold(ctx, writersWarmup)
		elections, err = countElections(ctx, k, func() error {
			begin = time.Now()
			stop := startMeter(ctx)
			defer stop()
			err := runTool(ctx, b.other(0).dir, nil,
				k.binary, "backup", "restore", b.backupFile(), "--yes", "--http-addr", k.leader)
			if err != nil {
				return err
			}
			if err := b.data.await(ctx, k); err != nil {
				return err
			}
			c = stop()
			return sleep.For(ctx, callTimeout) // lets the calls finish that started during the restore
		})
		return err
	})
	if err != nil {
		return c, 0, err
	}
	m, err := impactOf(calls, begin, begin.Add(c.took+callTimeout))
	if err != nil {
		return c, 0, err
	}
	fmt.Fprintf(os.Stderr, "%d elections, and %d of %d puts have failed\n", elections, m.failedCalls, m.calls)
	return c, m.worstWait().Duration, b.data.verify(ctx, k)
}
