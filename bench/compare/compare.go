// Package compare measures three Konsul nodes beside three etcd members, or beside another build of
// Konsul, on one machine and one disk. bench/README.md describes the method and has the results.
package compare

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// config has the options of a run.
type config struct {
	binary, before, dir, jsonFile, markdownFile, plotFile string
	clients                                               []int
	workloads                                             []string
	duration, warmup, idle                                time.Duration
	repetitions, members                                  int
	keys                                                  uint64
	valueSize                                             int
	etcdClient                                            EtcdClient
	etcdConnections                                       int
	systems                                               []string
}

// size returns the number of nodes of a cluster.
func (c *config) size() int { return cmp.Or(c.members, members) }

func parse(args []string) (*config, error) {
	c := &config{}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	clients := "1,64,256"
	workloads := strings.Join(allWorkloads, ",")
	systems := "konsul,etcd"
	f.StringVar(&c.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&c.before, "before", "bin/konsul-before", "the binary of the system konsul-before, to compare two versions")
	f.StringVar(&c.dir, "dir", "", "directory for all data, on the disk to measure (default: a temporary one here)")
	f.StringVar(&c.jsonFile, "json", "", "also write every measurement to this file")
	f.StringVar(&c.markdownFile, "markdown", "", "also write the table to this file")
	f.StringVar(&c.plotFile, "plot", "", "also draw the ratios of konsul to etcd into this SVG file")
	f.DurationVar(&c.idle, "idle", 0, "after the load, wait this long and report the memory again")
	f.StringVar(&clients, "clients", clients, "numbers of clients")
	f.StringVar(&workloads, "workloads", workloads, "workloads to run")
	f.StringVar(&systems, "systems", systems, "systems to compare; also konsul-before and konsul-v1 (Consul's API); the suffix -secure adds TLS and authentication")
	f.DurationVar(&c.duration, "duration", 5*time.Second, "duration of one measurement")
	f.DurationVar(&c.warmup, "warmup", time.Second, "duration of the load before each measurement")
	f.IntVar(&c.repetitions, "repetitions", 3, "measurements of each kind; the medians are printed")
	f.IntVar(&c.members, "members", members, "nodes of each cluster")
	f.Uint64Var(&c.keys, "keys", 10_000, "number of different keys")
	f.IntVar(&c.valueSize, "value-size", 256, "size of a value in bytes")
	f.IntVar(&c.etcdConnections, "etcd-connections", 12, "share this many connections between etcd's clients (0 = one each, as Konsul's have)")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	var err error
	c.clients, err = numbers(clients)
	if err != nil {
		return nil, fmt.Errorf("clients: %w", err)
	}
	c.workloads = strings.Split(workloads, ",")
	c.systems = strings.Split(systems, ",")
	if c.repetitions < 1 || c.members < 1 || c.keys < 1 {
		return nil, errors.New("repetitions, members and keys must be above 0")
	}
	return c, nil
}

// numbers parses a list of positive numbers with commas between them.
func numbers(list string) (all []int, err error) {
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%q is not a number above 0", s)
		}
		all = append(all, n)
	}
	return all, nil
}

// Run runs the benchmark that the command line in args describes, until it is done or the process
// receives SIGINT or SIGTERM. If etcd is nil, Run puts no load on etcd.
func Run(args []string, etcd EtcdClient) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(args) > 0 {
		switch args[0] {
		case "restart":
			return runRestart(ctx, args[1:])
		case "backup":
			return runBackup(ctx, args[1:])
		case "lock":
			return runLock(ctx, args[1:], etcd)
		case "continuous":
			return runContinuous(ctx, args[1:])
		case "registry":
			return runRegistry(ctx, args[1:])
		}
	}
	return runLoad(ctx, args, etcd)
}

// runLoad compares the throughput and latency of the systems.
func runLoad(ctx context.Context, args []string, etcd EtcdClient) error {
	cfg, err := parse(args)
	if err != nil {
		return err
	}
	cfg.etcdClient = etcd
	if cfg.dir == "" {
		cfg.dir, err = os.MkdirTemp(".", ".bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(cfg.dir)
	}
	systems, err := startAll(ctx, cfg)
	for _, s := range systems {
		defer s.stop()
	}
	if err != nil {
		return err
	}
	all, err := measureAll(ctx, cfg, systems)
	if err != nil {
		return err
	}
	loaded := memoryOf(systems)
	if err := sleep.For(ctx, cfg.idle); err != nil {
		return err
	}
	return report(cfg, systems, all, loaded, memoryOf(systems))
}
