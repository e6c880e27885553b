package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/loadgen"
)

// benchFlags are the flags of `konsul bench`.
type benchFlags struct {
	connection
	cfg         loadgen.Config
	workload    string
	consistency string
	json        bool
}

func benchCommand() *cobra.Command {
	f := &benchFlags{}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster",
		Long: "Put load on a cluster and measure throughput and latency. Each client has a connection\n" +
			"of its own and sends its next request when the last is answered; clients are spread\n" +
			"over the addresses. The keys are bench/0000000000 and on; they stay afterwards\n" +
			"(konsul kv delete bench/ --prefix).\n\n" +
			"  put    one key per request\n" +
			"  get    one key per request; all keys are written first\n" +
			"  mixed  as many gets as puts\n" +
			"  batch  --batch-size keys per request, all or none; requests and keys are counted\n" +
			"  watch  --clients watchers of bench/, connected before the first write, and\n" +
			"         --writers clients that put. Delivery is the time from just before a write\n" +
			"         is sent to its event at each watcher. A write that was acknowledged and a\n" +
			"         watcher did not see, or not once and in order, is an error (exit 1).",
		Example: "  konsul bench\n  konsul bench --workload get --clients 256 --duration 30s\n" +
			"  konsul bench --workload batch --batch-size 500\n  konsul bench --workload watch --clients 100 --writers 2\n" +
			"  konsul bench --workload mixed --http-addr 127.0.0.1:8501,127.0.0.1:8502,127.0.0.1:8503 --json",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.bench(cmd) },
	}
	f.register(cmd, defaultTimeout)
	flags := cmd.Flags()
	flags.StringVar(&f.workload, "workload", "put", "put, get, mixed, batch or watch")
	flags.IntVar(&f.cfg.Clients, "clients", 16, "clients at the same time; of watch: watchers")
	flags.DurationVar(&f.cfg.Duration, "duration", 10*time.Second, "how long to measure")
	flags.Int64Var(&f.cfg.Requests, "requests", 0, "how many requests to measure, instead of --duration")
	flags.DurationVar(&f.cfg.Warmup, "warmup", time.Second, "load before the measurement")
	flags.IntVar(&f.cfg.BatchSize, "batch-size", loadgen.DefaultBatchSize, "of batch: keys per request")
	flags.IntVar(&f.cfg.Writers, "writers", loadgen.DefaultWriters, "of watch: clients that put")
	flags.IntVar(&f.cfg.ValueSize, "value-size", 256, "bytes of each value")
	flags.Uint64Var(&f.cfg.Keys, "keys", 10000, "number of different keys")
	flags.StringVar(&f.consistency, "consistency", "linearizable", "of the gets: linearizable or stale")
	flags.Uint64Var(&f.cfg.Seed, "seed", 1, "start of the sequence of keys")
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
	// An interrupt ends the measurement early; what was measured so far is printed.
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
	defer stop()
	f.cfg.Progress = func(p loadgen.Progress) { progress.bench(p) }
	result, err := loadgen.Run(ctx, f.cfg)
	progress.clear()
	if err != nil {
		var answered *client.Error
		if !errors.As(err, &answered) && ctx.Err() == nil {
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

// nothingSucceeded explains why no request succeeded. Without a leader a node makes requests wait, so a
// short measurement may end before the first error.
func (f *benchFlags) nothingSucceeded(cmd *cobra.Command, result *loadgen.Result) error {
	why := result.LastError
	if why == "" {
		why = "none was answered"
		if c, err := f.client(cmd); err == nil {
			if _, err = c.Leader(context.WithoutCancel(cmd.Context())); err != nil {
				why = errorCode(err)
			}
		}
	}
	if strings.HasPrefix(why, "no_leader") {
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
		return nil, usage(cmd, "--consistency %q: linearizable or stale", f.consistency)
	}
	secure, err := f.secure.Config()
	if err != nil {
		return nil, err
	}
	target := &loadgen.HTTPTarget{Addresses: c.Addresses(), Token: f.config().Token, TLS: secure,
		Prefix: "bench/", Stale: f.consistency == "stale"}
	if cmd.Flags().Changed("timeout") {
		target.Timeout = f.timeout
	}
	f.cfg.Target = target
	for flag, of := range map[string]loadgen.Workload{"batch-size": loadgen.WorkloadBatch, "writers": loadgen.WorkloadWatch} {
		switch set := cmd.Flags().Lookup(flag); {
		case set.Changed && f.cfg.Workload != of:
			return nil, usage(cmd, "--%s is for --workload %s", flag, of)
		case set.Value.String() == "0": // in the configuration it is the default
			return nil, usage(cmd, "--%s 0: at least 1", flag)
		}
	}
	if err := f.cfg.Check(); err != nil {
		return nil, usage(cmd, "%w", err)
	}
	return target, nil
}

// unreachable turns a failed first connection into the same error as in other commands.
func unreachable(target *loadgen.HTTPTarget, err error) error {
	return fmt.Errorf("%w; is a node running at %s? Start one with `konsul`, or name another with --http-addr",
		err, strings.Join(target.Addresses, ", "))
}

func printResult(out io.Writer, r *loadgen.Result) error {
	if r.Watch != nil {
		return printWatch(out, r)
	}
	of, keys := "", ""
	if r.Workload == loadgen.WorkloadBatch {
		of, keys = fmt.Sprintf(" of %d keys", r.BatchSize), fmt.Sprintf(", %.0f keys/s", r.KeysPerSec)
	}
	fmt.Fprintf(out, "%s, %d clients, %d keys, values of %d bytes: %d requests%s in %.1f s, %.0f/s%s\n",
		r.Workload, r.Clients, r.Keys, r.ValueSize, r.Requests, of, r.Seconds, r.OpsPerSec, keys)
	rows := [][]string{latencyHead}
	kinds := make([]string, 0, len(r.ByKind))
	for kind := range r.ByKind {
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	for _, kind := range kinds {
		rows = append(rows, latencyRow(kind, r.ByKind[kind]))
	}
	rows = append(rows, latencyRow("all", r.Latency))
	if err := table(out, rows); err != nil {
		return err
	}
	return printErrors(out, r)
}

// printWatch prints the results of the writers and the watchers, with the problems that occurred.
func printWatch(out io.Writer, r *loadgen.Result) error {
	w := r.Watch
	fmt.Fprintf(out, "%s, %d watchers, %d writers, %d keys, values of %d bytes: %d writes in %.1f s, %.0f/s; %d events, %.0f/s\n",
		r.Workload, w.Watchers, w.Writers, r.Keys, r.ValueSize, r.Requests, r.Seconds, r.OpsPerSec, w.Events, w.EventsPerSec)
	if err := table(out, [][]string{latencyHead, latencyRow("put", r.Latency), latencyRow("delivery", w.Delivery)}); err != nil {
		return err
	}
	fmt.Fprintf(out, "events: %d missing, %d duplicates, %d out of order\n", w.Missing, w.Duplicates, w.OutOfOrder)
	for _, line := range []struct {
		n    int64
		what string
	}{
		{w.Resets + w.Compactions, fmt.Sprintf("watches begun anew, which skipped %d events: %d because the data was replaced, %d because the history was too short", w.Skipped, w.Resets, w.Compactions)},
		{w.Disconnects, "connections of watchers lost, or not resumed at once"},
		{w.Foreign, "events of other clients' changes, not counted"},
	} {
		if line.n > 0 {
			fmt.Fprintf(out, "%d %s\n", line.n, line.what)
		}
	}
	if w.Interrupted {
		fmt.Fprintln(out, "interrupted: the last events were not waited for")
	}
	return printErrors(out, r)
}

var latencyHead = []string{"LATENCY", "p50", "p90", "p99", "p99.9", "max"}

func latencyRow(name string, l loadgen.Latency) []string {
	row := []string{name}
	for _, us := range []int64{l.P50, l.P90, l.P99, l.P999, l.Max} {
		row = append(row, fmt.Sprintf("%.2f ms", float64(us)/1000))
	}
	return row
}

func printErrors(out io.Writer, r *loadgen.Result) error {
	if r.Failed == 0 {
		return nil
	}
	rows := [][]string{{"ERROR", "COUNT"}}
	for _, code := range slices.Sorted(maps.Keys(r.Errors)) {
		rows = append(rows, []string{code, fmt.Sprint(r.Errors[code])})
	}
	return table(out, rows)
}

// progressLine is a line that is overwritten with the progress, on a terminal only.
type progressLine struct {
	out   io.Writer
	width int
}

func newProgressLine(out io.Writer) *progressLine {
	if !isTerminal(out) {
		return &progressLine{}
	}
	return &progressLine{out: out}
}

func (p *progressLine) show(format string, values ...any) {
	if p.out == nil {
		return
	}
	text := fmt.Sprintf(format, values...)
	fmt.Fprintf(p.out, "\r%-*s", p.width, text)
	p.width = max(p.width, len(text))
}

func (p *progressLine) bench(b loadgen.Progress) {
	if b.Elapsed < 0 {
		p.show("warming up: %.0f/s", b.OpsPerSec)
		return
	}
	events := ""
	if b.Events > 0 {
		events = fmt.Sprintf(", %d events", b.Events)
	}
	p.show("%.0f s: %.0f/s, %d done%s, %d errors", b.Elapsed.Seconds(), b.OpsPerSec, b.Done, events, b.Errors)
}

func (p *progressLine) clear() {
	if p.out != nil && p.width > 0 {
		fmt.Fprintf(p.out, "\r%-*s\r", p.width, "")
	}
}
