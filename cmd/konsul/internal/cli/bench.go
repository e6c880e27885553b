package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
)

// benchFlags are the flags of `konsul bench`.
type benchFlags struct {
	connection
	cfg         loadgen.Config
	workload    string
	consistency string
	json        bool
	single      bool
}

func benchCommand() *cobra.Command {
	f := &benchFlags{}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster",
		Long: "Put load on a cluster, and measure throughput and latency. The clients share\n" +
			"one Go client, which uses one node and combines concurrent calls. Each client\n" +
			"waits for a result before its next call. The workloads are:\n\n" +
			"  put    write one key per call\n" +
			"  get    read one key per call\n" +
			"  mixed  as many gets as puts\n" +
			"  batch  write --batch-size keys per call\n" +
			"  watch  measure the time from a write to its event at each watcher\n\n" +
			"The exit status is 1 if a watcher does not get each write once and in order.\n" +
			"The keys remain afterwards: remove them with `konsul kv delete bench/\n" +
			"--prefix`.",
		Example: "  konsul bench\n  konsul bench --workload get --clients 256 --duration 30s\n" +
			"  konsul bench --workload batch --batch-size 500\n" +
			"  konsul bench --workload watch --clients 100 --writers 2\n" +
			"  konsul bench --single-requests --http-addr 127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503 --json",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.bench(cmd) },
	}
	f.register(cmd, defaultTimeout)
	flags := cmd.Flags()
	flags.StringVar(&f.workload, "workload", "put", "put, get, mixed, batch or watch")
	flags.IntVar(&f.cfg.Clients, "clients", 16, "number of concurrent clients; for watch, the number of watchers")
	DurationVar(flags, &f.cfg.Duration, "duration", 10*time.Second, "how long to measure")
	flags.Int64Var(&f.cfg.Requests, "requests", 0, "how many requests to measure, instead of --duration")
	DurationVar(flags, &f.cfg.Warmup, "warmup", time.Second, "duration of the load before the measurement")
	flags.IntVar(&f.cfg.BatchSize, "batch-size", loadgen.DefaultBatchSize, "for batch: keys per request")
	flags.IntVar(&f.cfg.Writers, "writers", loadgen.DefaultWriters, "for watch: number of writers")
	flags.IntVar(&f.cfg.ValueSize, "value-size", 256, "bytes of each value")
	flags.Uint64Var(&f.cfg.Keys, "keys", 10000, "number of different keys")
	flags.StringVar(&f.consistency, "consistency", "linearizable", "for gets: linearizable or stale")
	flags.Uint64Var(&f.cfg.Seed, "seed", 1, "seed for the sequence of keys")
	flags.BoolVar(&f.single, "single-requests", false,
		"send each call as one HTTP request, with a connection for each client, spread over the addresses")
	flags.BoolVar(&f.json, "json", false, "print JSON")
	CompleteValues(cmd, "workload", loadgen.Workloads...)
	CompleteValues(cmd, "consistency", "linearizable", "stale")
	return cmd
}

func (f *benchFlags) bench(cmd *cobra.Command) error {
	target, err := f.target(cmd)
	if err != nil {
		return err
	}
	defer target.Close()
	progress := newProgressLine(cmd.ErrOrStderr())
	if f.cfg.Workload == loadgen.WorkloadGet || f.cfg.Workload == loadgen.WorkloadMixed {
		err := target.Preload(cmd.Context(), &f.cfg, func(done uint64) {
			progress.show("loading %d of %d keys", done, f.cfg.Keys)
		})
		progress.clear()
		if err != nil {
			return explain("bench", err)
		}
	}
	// An interrupt ends the measurement early; the results so far are printed.
	defer interruptible(cmd)()
	ctx := cmd.Context()
	f.cfg.Progress = func(p loadgen.Progress) { progress.bench(p) }
	result, err := f.measure(ctx, target)
	progress.clear()
	if err != nil {
		var apiErr *client.Error
		if !errors.As(err, &apiErr) && ctx.Err() == nil {
			err = unreachable(target, err)
		}
		return explain("bench", err)
	}
	if f.json {
		err = printJSON(cmd.OutOrStdout(), result)
	} else {
		err = printResult(cmd.OutOrStdout(), result)
	}
	if err == nil && result.Succeeded == 0 {
		err = explain("bench", f.nothingSucceeded(cmd, result))
	}
	if err == nil && result.Watch != nil {
		err = explain("bench", result.Watch.Err())
	}
	return err
}

// measure runs the load. The Go client connects at its first call, so measure first checks that a
// node is reachable. The load counts all other errors.
func (f *benchFlags) measure(ctx context.Context, target *loadgen.HTTPTarget) (*loadgen.Result, error) {
	if target.Client != nil {
		if _, err := target.Client.Cluster().Status(ctx); client.IsUnreachable(err) {
			return nil, err
		}
	}
	return loadgen.Run(ctx, f.cfg)
}

// nothingSucceeded explains why no request succeeded. Without a leader a node makes requests wait,
// so a short measurement may end before the first error.
func (f *benchFlags) nothingSucceeded(cmd *cobra.Command, result *loadgen.Result) error {
	why := result.LastError
	noLeader := result.Errors["no_leader"] > 0
	if why == "" {
		why = "none got a response"
		if c, err := f.client(cmd); err == nil {
			_, err = c.Cluster().Leader(context.WithoutCancel(cmd.Context()))
			if err != nil {
				why = errorCode(err)
				noLeader = errors.Is(err, client.ErrNoLeader)
			}
		}
	}
	if noLeader {
		why += "; are more than half of the nodes running? See `konsul cluster status`"
	}
	return fmt.Errorf("no request succeeded: %s", why)
}

// target checks the flags.
func (f *benchFlags) target(cmd *cobra.Command) (*loadgen.HTTPTarget, error) {
	c, err := f.client(cmd) // for the common checks and defaults
	if err != nil {
		return nil, err
	}
	f.cfg.Workload = loadgen.Workload(f.workload)
	if f.cfg.Requests > 0 && !cmd.Flags().Changed("duration") {
		f.cfg.Duration = 0
	}
	if f.consistency != "linearizable" && f.consistency != "stale" {
		return nil, usage(cmd, "--consistency %q: it must be linearizable or stale", f.consistency)
	}
	cfg, err := f.config()
	if err != nil {
		return nil, err
	}
	caller, err := apicall.New(apicall.Config(cfg))
	if err != nil {
		return nil, err
	}
	defer caller.CloseIdleConnections()
	secret, err := caller.Secret(cmd.Context()) // the generator's own connections keep one token
	if err != nil {
		return nil, explain("bench", err)
	}
	target := &loadgen.HTTPTarget{Addresses: c.Addresses(), Token: secret, TLS: cfg.TLS,
		Prefix: "bench/", Stale: f.consistency == "stale"}
	if cmd.Flags().Changed("timeout") {
		target.Timeout = f.timeout
	}
	if !f.single {
		// Other commands add idempotency keys and a name, which applications lack by default.
		cfg.AutoIdempotency = false
		cfg.Author = ""
		target.Client, err = client.New(cfg)
		if err != nil {
			return nil, err
		}
	}
	f.cfg.Target = target
	workloadOf := map[string]loadgen.Workload{"batch-size": loadgen.WorkloadBatch, "writers": loadgen.WorkloadWatch}
	for flag, of := range workloadOf {
		switch set := cmd.Flags().Lookup(flag); {
		case set.Changed && f.cfg.Workload != of:
			return nil, usage(cmd, "--%s is for --workload %s", flag, of)
		case set.Value.String() == "0": // the configuration would treat 0 as the default
			return nil, usage(cmd, "--%s 0: it must be at least 1", flag)
		}
	}
	if err := f.cfg.Check(); err != nil {
		return nil, usage(cmd, "%w", err)
	}
	return target, nil
}

// unreachable turns a failed first connection into the same error as in other commands.
func unreachable(target *loadgen.HTTPTarget, err error) error {
	return fmt.Errorf("%w; %s", err, unreachableAdvice(strings.Join(target.Addresses, ",")))
}
