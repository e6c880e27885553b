package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// maxGrowth is the bound on the ratio of a request's CPU time at the largest and the smallest size.
const maxGrowth = 2

// registryConfig has the options of `go run ./bench registry`.
type registryConfig struct {
	binary, dir                         string
	sizes                               []int
	heartbeats, queries, memory, rounds int
	duration                            time.Duration
}

// registryResult has the figures of one size.
type registryResult struct {
	instances int
	// cpu has the servers' CPU time in microseconds for each of registryRequests and each round.
	cpu [][]float64
	// response has the size of the response for each of registryRequests.
	response []int
	// background has the servers' CPU use without requests for each round, in processors: with
	// heartbeats (true) and without.
	background      map[bool][]float64
	fill, restart   time.Duration
	peak            int64
	elections       uint64
	wakeups, failed int64
}

// runRegistry measures how the cost of requests depends on the size of the registry.
func runRegistry(ctx context.Context, args []string) (err error) {
	cfg := &registryConfig{}
	f := flag.NewFlagSet("bench registry", flag.ContinueOnError)
	f.StringVar(&cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&cfg.dir, "dir", ".", "directory for temporary data, on the disk to measure")
	sizes := f.String("sizes", "1000,10000,100000", "numbers of instances; each gets a cluster")
	f.IntVar(&cfg.heartbeats, "heartbeats", 200, "TTL updates a second beside the measured requests")
	f.IntVar(&cfg.queries, "queries", 2000, "blocking queries; a flap wakes a tenth of them")
	f.IntVar(&cfg.memory, "memory", 1024, "limit of each node in MiB, as `ulimit -d`")
	f.IntVar(&cfg.rounds, "rounds", 5, "measurements of each request; the medians are printed")
	f.DurationVar(&cfg.duration, "duration", 800*time.Millisecond, "duration of one measurement")
	if err := f.Parse(args); err != nil {
		return err
	}
	cfg.sizes, err = numbers(*sizes)
	if err != nil {
		return fmt.Errorf("sizes: %w", err)
	}
	slices.Sort(cfg.sizes)
	if cfg.sizes[0] < services {
		return fmt.Errorf("sizes: use at least %d instances, one for each service", services)
	}
	if min(cfg.heartbeats, cfg.queries, cfg.memory, cfg.rounds) < 1 || cfg.duration <= 0 {
		return errors.New("heartbeats, queries, memory, rounds and duration must be above 0")
	}
	cfg.binary, err = filepath.Abs(cfg.binary)
	if err != nil {
		return err
	}
	cfg.dir, err = os.MkdirTemp(cfg.dir, ".bench-")
	if err != nil {
		return err
	}
	results, err := measureRegistries(ctx, cfg)
	if err == nil {
		fmt.Printf("\n%s; %d MiB a node, %d heartbeats a second, %d blocking queries; medians of %d x %v\n\n",
			output(cfg.binary, "version"), cfg.memory, cfg.heartbeats, cfg.queries, cfg.rounds, cfg.duration)
		registryTable(os.Stdout, results)
		err = registryMisses(results)
	}
	if err != nil {
		return fmt.Errorf("%w\nlogs and data are in %s", err, cfg.dir)
	}
	return os.RemoveAll(cfg.dir)
}

// measureRegistries runs a cluster for each size. The clusters take turns for each request, because
// the speed of a shared machine changes within a minute.
func measureRegistries(ctx context.Context, cfg *registryConfig) (results []registryResult, err error) {
	var all []*registry
	for number, size := range cfg.sizes {
		r := newRegistry(cfg, number, size)
		defer r.close()
		if err := r.setUp(ctx); err != nil {
			return nil, fmt.Errorf("setting up %d instances: %w", size, err)
		}
		fmt.Fprintf(os.Stderr, "registered %d instances in %.1f s\n", size, r.result.fill.Seconds())
		all = append(all, r)
	}
	for round := range cfg.rounds {
		for _, r := range all {
			r.measureBackground(ctx)
		}
		for request := range registryRequests {
			for _, r := range all {
				if err := r.measureRequest(ctx, request); err != nil {
					return nil, fmt.Errorf("%d instances: %w", r.result.instances, err)
				}
			}
		}
		fmt.Fprintf(os.Stderr, "measured round %d of %d\n", round+1, cfg.rounds)
	}
	for _, r := range all {
		if err := r.finish(ctx); err != nil {
			return nil, fmt.Errorf("restarting with %d instances: %w", r.result.instances, err)
		}
		results = append(results, r.result)
	}
	return results, nil
}

// growth returns the median over the rounds of the ratio of large to small.
func growth(small, large []float64) float64 {
	ratios := make([]float64, len(small))
	for round := range ratios {
		ratios[round] = large[round] / small[round]
	}
	return middle(ratios)
}

func registryTable(w io.Writer, results []registryResult) {
	row := func(name, ratio, format string, value func(registryResult) any) {
		fmt.Fprint(w, "| ", name)
		for _, r := range results {
			fmt.Fprintf(w, " | "+format, value(r))
		}
		fmt.Fprintln(w, " |", ratio, "|")
	}
	small, large := results[0], results[len(results)-1]
	row("instances", "largest / smallest", "%d", func(r registryResult) any { return r.instances })
	fmt.Fprintln(w, "|---|"+strings.Repeat("--:|", len(results)+1))
	for i, request := range registryRequests {
		row(request.name, fmt.Sprintf("%.2f", growth(small.cpu[i], large.cpu[i])), "%.0f us",
			func(r registryResult) any { return middle(slices.Clone(r.cpu[i])) })
	}
	row("background, idle", "", "%.2f CPUs", func(r registryResult) any {
		return middle(slices.Clone(r.background[false]))
	})
	row("background with heartbeats", "", "%.2f CPUs", func(r registryResult) any {
		return middle(slices.Clone(r.background[true]))
	})
	row("hosts", "", "%d", func(r registryResult) any { return hostsFor(r.instances) })
	row("time to register all", "", "%.1f s", func(r registryResult) any { return r.fill.Seconds() })
	row("peak memory of a node", "", "%d MiB", func(r registryResult) any { return r.peak >> 20 })
	row("restart of a follower", "", "%.1f s", func(r registryResult) any { return r.restart.Seconds() })
	row("wakeups without a change", "", "%d", func(r registryResult) any { return r.wakeups })
	row("failed requests", "", "%d", func(r registryResult) any { return r.failed })
	row("elections", "", "%d", func(r registryResult) any { return r.elections })
}

// registryMisses returns an error for each missed target, and for each figure that is not valid.
func registryMisses(results []registryResult) error {
	var misses []error
	miss := func(format string, args ...any) { misses = append(misses, fmt.Errorf(format, args...)) }
	small, large := results[0], results[len(results)-1]
	for i, request := range registryRequests {
		switch ratio := growth(small.cpu[i], large.cpu[i]); {
		case 10*max(large.response[i]-small.response[i], small.response[i]-large.response[i]) > small.response[i]:
			// Indexes have more digits in a larger registry, so the sizes differ a little.
			miss("%s: the responses differ, with sizes %d and %d", request.name, small.response[i], large.response[i])
		case min(middle(slices.Clone(small.cpu[i])), middle(slices.Clone(large.cpu[i]))) <= 0:
			miss("%s: the background hides the cost; use an idle machine, or lower -heartbeats", request.name)
		case !(ratio <= maxGrowth): // also NaN
			miss("%s: the CPU time grows %.2f times, want at most %d", request.name, ratio, maxGrowth)
		}
	}
	for _, r := range results {
		if r.elections > 0 || r.failed > 0 {
			miss("%d instances: %d elections and %d failed requests, want none", r.instances, r.elections, r.failed)
		}
	}
	return errors.Join(misses...)
}
