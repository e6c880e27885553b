package compare

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// Disk use and memory are sampled every sampleInterval. A measurement has this many equal periods.
const (
	sampleInterval = 500 * time.Millisecond
	periods        = 10
)

// maintenance is what a system did during a long load to bound its disk use.
type maintenance struct {
	completed
	// Disk has the most bytes that a member had allocated in each period.
	Disk [periods]int64 `json:"peak_disk_bytes"`
	// Resident has the most resident bytes of a member in each period.
	Resident [periods]int64 `json:"peak_resident_bytes"`
	// Elections shows whether the load and this work have disturbed the leader.
	Elections uint64 `json:"elections"`
}

// completed counts the background work of all members. etcd's collections are its compactions.
type completed struct {
	Snapshots   float64 `json:"snapshots"`
	Collections float64 `json:"collections"`
}

func (k *konsul) completed(ctx context.Context) (completed, error) {
	admin := k.access
	admin.token = k.management
	return admin.readCompleted(ctx, k.addresses,
		"konsul_fsm_snapshot_duration_seconds_count",
		`konsul_persistence_operations_total{operation="gc",status="success"}`)
}

func (e *etcd) completed(ctx context.Context) (completed, error) {
	var urls []string
	for _, address := range e.addresses {
		urls = append(urls, e.scheme()+address)
	}
	return e.readCompleted(ctx, urls,
		"etcd_snap_fsync_duration_seconds_count", "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count")
}

// readCompleted adds up two series of the members' metrics.
func (a *access) readCompleted(
	ctx context.Context, urls []string, snapshots, collections string,
) (c completed, err error) {
	for _, url := range urls {
		metrics, err := a.send(ctx, http.MethodGet, url+"/metrics", nil)
		if err != nil {
			return c, err
		}
		for series, sum := range map[string]*float64{snapshots: &c.Snapshots, collections: &c.Collections} {
			_, rest, _ := strings.Cut(string(metrics), "\n"+series+" ")
			var n float64
			if _, err := fmt.Sscan(rest, &n); err != nil {
				return c, fmt.Errorf("reading the metric %s of %s: %w", series, url, err)
			}
			*sum += n
		}
	}
	return c, nil
}

// observeMaintenance calls load, which lasts for d, and returns what the system did meanwhile.
func observeMaintenance(ctx context.Context, s system, d time.Duration, load func() error) (*maintenance, error) {
	before, err := s.completed(ctx)
	if err != nil {
		return nil, err
	}
	m := new(maintenance)
	loading, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() { m.Disk = samplePeaks(loading, d, s.diskUse) })
	resident := func() int64 { return largestMemory(s).Resident }
	sampler.Go(func() { m.Resident = samplePeaks(loading, d, resident) })
	m.Elections, err = countElections(ctx, s, load)
	stop()
	sampler.Wait()
	if err != nil {
		return nil, err
	}
	after, err := s.completed(ctx)
	m.Snapshots = after.Snapshots - before.Snapshots
	m.Collections = after.Collections - before.Collections
	return m, err
}

// countElections calls work, and returns how much the Raft term has grown meanwhile. It asks the
// second follower, which runs after every fault of the benchmarks.
func countElections(ctx context.Context, s system, work func() error) (uint64, error) {
	witness := s.members(members - 1)[0]
	before, err := s.raftTerm(ctx, witness)
	if err != nil {
		return 0, fmt.Errorf("reading the term before the measurement: %w", err)
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := s.raftTerm(ctx, witness)
	if err != nil {
		return 0, fmt.Errorf("reading the term after the measurement: %w", err)
	}
	return after - before, nil
}

// samplePeaks returns the highest result of use in each period of d. It ends early with ctx.
func samplePeaks(ctx context.Context, d time.Duration, use func() int64) (peaks [periods]int64) {
	begin := time.Now()
	for elapsed := time.Duration(0); elapsed < d; elapsed = time.Since(begin) {
		period := elapsed * periods / d
		peaks[period] = max(peaks[period], use())
		if err := sleep.For(ctx, min(sampleInterval, d/periods/2)); err != nil {
			break
		}
	}
	return peaks
}

// maintenanceTable prints the maintenance during each long measurement, if there is one.
func maintenanceTable(w io.Writer, cfg *config, all []measurement) {
	long := slices.DeleteFunc(slices.Clone(all), func(m measurement) bool { return m.Maintenance == nil })
	if len(long) == 0 {
		return
	}
	fmt.Fprintf(w, "\nDuring the %s of each measurement of `%s`:\n\n", cfg.longDuration, long[0].Workload)
	fmt.Fprint(w, "| system | elections | a node's snapshots | a node's collections | most resident MB ")
	fmt.Fprintf(w, "| most MB on a node's disk, in periods of %s |\n", cfg.longDuration/periods)
	fmt.Fprintln(w, "|---|--:|--:|--:|--:|---|")
	nodes := float64(cfg.size())
	for _, m := range long {
		var peaks []string
		for _, bytes := range m.Maintenance.Disk {
			peaks = append(peaks, fmt.Sprint(bytes/1e6))
		}
		fmt.Fprintf(w, "| %s | %d | %.1f | %.1f | %d | %s |\n", m.System, m.Maintenance.Elections,
			m.Maintenance.Snapshots/nodes, m.Maintenance.Collections/nodes,
			slices.Max(m.Maintenance.Resident[:])/1e6, strings.Join(peaks, ", "))
	}
}
