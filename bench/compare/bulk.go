package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
)

// bulkPart is a measurement that the option -parts can select.
type bulkPart string

const (
	partLatency   bulkPart = "latency"
	partSustained bulkPart = "sustained"
	partLoading   bulkPart = "loading"
	partDisk      bulkPart = "disk"
	partJoin      bulkPart = "join"
	partOnline    bulkPart = "online"
	partOffline   bulkPart = "offline"

	allBulkParts = "latency,sustained,loading,disk,join,online,offline"
)

// largeValue is the size of the values in the rows about puts.
const largeValue = 16 << 10

// bulkRun has the options and results of `bench bulk`.
type bulkRun struct {
	config
	megabytes int
	parts     []bulkPart
	data      []bulkData
	table     bulkTable
}

func parseBulk(args []string) (r *bulkRun, err error) {
	r = &bulkRun{firstTurn: 1, warmup: time.Second} // a follower, as in a long workload
	f := flag.NewFlagSet("bench bulk", flag.ContinueOnError)
	f.StringVar(&r.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&r.before, "before", "", "the binary of the system konsul-before, which adds it to the default systems")
	f.StringVar(&r.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	f.IntVar(&r.megabytes, "megabytes", 250, "size of all values")
	f.DurationVar(&r.duration, "duration", 30*time.Second, "duration of each measurement of latency and sustained")
	f.DurationVar(&r.idle, "idle", 30*time.Second, "time without load before the disk use is measured")
	f.BoolVar(&r.leaderOnly, "leader", false, "in loading and sustained, give the client only the leader's address")
	systems := f.String("systems", "", "systems to compare; default konsul,etcd; also konsul-before")
	parts := f.String("parts", allBulkParts, "what to measure; each part after loading includes loading")
	sizes := f.String("value-sizes", "1024,16384", "sizes of the random values in bytes, for loading and later parts")
	files := f.String("files", "", "load the files below this directory instead, repeatedly if they are too few")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if r.megabytes < 1 || r.duration <= 0 {
		return nil, errors.New("megabytes and duration must be above 0")
	}
	for part := range strings.SplitSeq(*parts, ",") {
		if !slices.Contains(strings.Split(allBulkParts, ","), part) {
			return nil, fmt.Errorf("unknown part %q: use some of %s", part, allBulkParts)
		}
		r.parts = append(r.parts, bulkPart(part))
	}
	switch {
	case *systems != "":
		r.systems, err = parseSystems(*systems, "konsul", "konsul-before", "etcd")
		if err != nil {
			return nil, err
		}
	case r.before != "":
		r.systems = []string{"konsul", "konsul-before", "etcd"}
	default:
		r.systems = []string{"konsul", "etcd"}
	}
	if r.before == "" && slices.Contains(r.systems, "konsul-before") {
		return nil, errors.New("konsul-before has no binary: name it with -before")
	}
	return r, r.chooseData(*sizes, *files)
}

// chooseData sets r.data from the options.
func (r *bulkRun) chooseData(sizes, files string) error {
	if files != "" {
		values, err := fileValues(files)
		if err != nil {
			return err
		}
		r.data = []bulkData{newBulkData("files", r.megabytes*1e6, values)}
		return nil
	}
	list, err := numbers(sizes)
	if err != nil {
		return fmt.Errorf("value-sizes: %w", err)
	}
	for _, size := range list {
		r.data = append(r.data, newBulkData(sizeName(size), r.megabytes*1e6, seededValues(size)))
	}
	return nil
}

func sizeName(bytes int) string {
	if bytes%1024 == 0 {
		return fmt.Sprint(bytes/1024, " KiB")
	}
	return fmt.Sprint(bytes, " B")
}

// has reports whether one of these parts is selected.
func (r *bulkRun) has(parts ...bulkPart) bool {
	return slices.ContainsFunc(parts, func(p bulkPart) bool { return slices.Contains(r.parts, p) })
}

// checkTools finds a missing program before the first measurement.
func (r *bulkRun) checkTools() error {
	if _, err := exec.LookPath("strace"); err != nil && r.has(partLatency) {
		return errors.New("the part latency delays syncs with strace: install it, or omit that part with -parts")
	}
	_, err := exec.LookPath("etcdutl")
	if err != nil && r.has(partOnline, partOffline) && slices.Contains(r.systems, "etcd") {
		return errors.New("etcdutl is not on the PATH: use `make bench`, or omit etcd with -systems")
	}
	return nil
}

// runBulk measures large values, loading, a join and both restores, and writes the table to w.
func runBulk(ctx context.Context, w io.Writer, args []string, etcd EtcdClient) error {
	r, err := parseBulk(args)
	if err != nil {
		return err
	}
	if err := r.checkTools(); err != nil {
		return err
	}
	r.etcdClient = etcd
	r.dir, err = filepath.Abs(r.dir)
	if err != nil {
		return err
	}
	if err := r.isolate(); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	err = r.measureAll(ctx)
	fmt.Fprintf(w, "%d MB of values. Memory is the peak anonymous RSS of the largest process.\n\n", r.megabytes)
	r.table.write(w, r.systems)
	return err
}

// measureAll measures the systems of each row one after the other. It continues after a cluster has
// failed, and returns all errors.
func (r *bulkRun) measureAll(ctx context.Context) (failures error) {
	each := func(measure func(name string) error) {
		for _, name := range r.systems {
			if ctx.Err() != nil {
				return
			}
			if err := measure(name); err != nil {
				fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
				failures = errors.Join(failures, fmt.Errorf("%s: %w", name, err))
			}
		}
	}
	if r.has(partLatency) {
		each(func(name string) error {
			q, err := r.timePuts(ctx, name, 200, 2*time.Millisecond)
			if err == nil {
				r.table.add(rowP99, sizeName(largeValue), name, millis(q.p99))
			}
			return err
		})
		each(func(name string) error {
			q, err := r.timePuts(ctx, name, 350, 150*time.Millisecond)
			if err == nil {
				r.table.add(rowDistant, sizeName(largeValue), name, millis(q.median))
			}
			return err
		})
	}
	if r.has(partSustained) {
		each(func(name string) error { return r.sustain(ctx, name) })
	}
	if r.has(partLoading, partDisk, partJoin, partOnline, partOffline) {
		for _, data := range r.data {
			each(func(name string) error { return bulkCluster{r, name, data}.measure(ctx) })
		}
	}
	return errors.Join(failures, ctx.Err())
}

// timePuts returns the times of large puts at the leader, by the method of `bench latency`.
func (r *bulkRun) timePuts(ctx context.Context, name string, rate int, roundTrip time.Duration) (quantiles, error) {
	l := newLatencyRun(r.config)
	l.members = members
	l.valueSize = largeValue
	l.roundTrip = roundTrip
	l.rates = []int{rate}
	l.fillPool()
	err := withCluster(ctx, l.config, name, func(s system) error { return l.measureRates(ctx, s, roundTrip, 0) })
	if err != nil {
		return quantiles{}, fmt.Errorf("round trip %s: %w", roundTrip, err)
	}
	return l.results[latencyCase{name, roundTrip, rate}][0].rows[latencyRow{kind: loadgen.Put}], nil
}

// sustain measures the workload put-long on as many keys as have the size of the data.
func (r *bulkRun) sustain(ctx context.Context, name string) error {
	long := workloads["put-long"]
	cfg := *r.of(long)
	cfg.duration = r.duration
	cfg.valueSize = largeValue
	cfg.keys = uint64(r.megabytes * 1e6 / largeValue)
	return withCluster(ctx, cfg, name, func(s system) error {
		if err := preload(ctx, cfg.dataset(), s); err != nil {
			return err
		}
		t := trial{system: s, addresses: cfg.addressesOf(s, 0), workload: "put", clients: long.callers}
		m, err := t.measure(ctx, &cfg)
		if err != nil {
			return err
		}
		if m.Failed > 0 {
			return fmt.Errorf("%d sustained puts have failed: %v", m.Failed, m.Errors)
		}
		r.table.add(rowSustained, sizeName(largeValue), name, m.OpsPerSec)
		return nil
	})
}
