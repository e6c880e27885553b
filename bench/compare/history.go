package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

const (
	otherKeys, otherBatch = 100_000, 1000
	// quietPrefix sorts into the middle of the other keys, so that no range of keys separates them.
	quietPrefix = keyPrefix + "0000050000/"
	// quietUpdates is the number of changes below quietPrefix among those of the other keys.
	quietKeys, quietUpdates = 100, 1000
	// historyGoal is the time that a request may take.
	historyGoal = time.Second
)

// historyNode is a single node with 1 GiB of memory and the largest possible history.
type historyNode struct{ konsulNode }

func (n historyNode) argv(string) []string {
	return []string{"sh", "-c", `ulimit -d 1048576 && exec "$0" agent`, n.binary}
}

func (n historyNode) env(dir string) []string {
	return append(n.konsulNode.env(dir), largestHistory)
}

// historyRun measures requests for the past of a few keys among many changes of other keys.
type historyRun struct {
	cfg     config
	changes int
	starter restart
	node    *harness.Process
	api     *client.Client
	// written has the entries that were written below quietPrefix, the oldest first.
	written []client.Entry
}

func runHistory(ctx context.Context, args []string) (err error) {
	h := historyRun{cfg: config{keys: otherKeys, valueSize: defaultValueSize, clients: []int{256}}}
	f := flag.NewFlagSet("bench history", flag.ContinueOnError)
	f.StringVar(&h.cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&h.cfg.dir, "dir", ".", "directory for temporary data, on the disk to measure")
	parts := f.String("parts", "long,thinning,puts", "the measurements to run")
	f.IntVar(&h.changes, "changes", 10_000_000, "long: changes of other keys, a multiple of 1000")
	f.BoolVar(&h.starter.cold, "cold", false, "long: empty the system's page cache before each start (needs root)")
	known := strings.Join(slices.Sorted(maps.Keys(floods)), ",")
	selected := f.String("workloads", known, "thinning: the workloads to run")
	times := f.Int("times", 20, "thinning: how many times each workload writes the limit of the history")
	f.DurationVar(&h.cfg.duration, "duration", 5*time.Second, "puts: duration of one measurement")
	f.IntVar(&h.cfg.repetitions, "repetitions", 5, "puts: measurements of each cluster")
	f.IntVar(&h.cfg.members, "members", members, "puts: nodes of each cluster")
	if err := f.Parse(args); err != nil {
		return err
	}
	if h.changes < 0 || h.changes%quietUpdates != 0 {
		return errors.New("changes must be a multiple of 1000")
	}
	names := strings.Split(*selected, ",")
	for _, name := range names {
		if _, ok := floods[name]; !ok {
			return fmt.Errorf("unknown workload %q: use one of %s", name, known)
		}
	}
	h.cfg.binary, err = filepath.Abs(h.cfg.binary)
	if err != nil {
		return err
	}
	h.api, err = client.New(client.Config{Addresses: []string{"http://" + konsulRestart + ":8500"}})
	if err != nil {
		return err
	}
	cfg := h.cfg // isolated replaces the directory
	var errs []error
	for part := range strings.SplitSeq(*parts, ",") {
		switch part {
		case "long":
			err = h.cfg.isolated(func() error { return h.run(ctx) })
		case "thinning":
			err = measureThinning(ctx, cfg, names, *times)
		case "puts":
			err = measureFullHistory(ctx, cfg)
		default:
			err = fmt.Errorf("unknown part %q: use long, thinning or puts", part)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (h *historyRun) run(ctx context.Context) error {
	if _, err := h.restart(ctx); err != nil {
		return err
	}
	defer func() { _ = h.node.Kill() }() // the run is over
	set, err := konsulNode{}.filler()
	if err != nil {
		return err
	}
	if err := fill(ctx, set, otherBatch, h.cfg.dataset()); err != nil {
		return err
	}
	fmt.Printf("%s, %d changes of other keys\n\n", output(h.cfg.binary, "version"), h.changes)
	fmt.Println("| step | seconds | peak resident MB | MB read | MB on disk |\n|---|--:|--:|--:|--:|")
	if err := h.measureStart(ctx, "start with little history"); err != nil {
		return err
	}
	if err := h.load(ctx); err != nil {
		return fmt.Errorf("loading: %w", err)
	}
	if err := h.measureStart(ctx, "start with all history"); err != nil {
		return err
	}
	if _, err := h.api.Get(ctx, h.written[0].Key, client.At(h.written[0].ModifyIndex)); err != nil {
		return fmt.Errorf("the history must reach back to the first change: %w", err)
	}
	return h.measureRequests(ctx)
}

// restart stops the node if it runs, starts it, and returns the time of the start.
func (h *historyRun) restart(ctx context.Context) (time.Duration, error) {
	if h.node != nil {
		h.api.CloseIdleConnections()
		if err := h.node.Terminate(time.Minute); err != nil {
			return 0, err
		}
	}
	node, took, err := h.starter.start(ctx, historyNode{konsulNode{h.cfg.binary}}, h.cfg.dir, http.DefaultClient)
	if err == nil {
		h.node = node
	}
	return took, err
}

// measureStart prints the median of several starts, because the election takes a random time.
func (h *historyRun) measureStart(ctx context.Context, step string) error {
	var times []time.Duration
	for range 5 {
		took, err := h.restart(ctx)
		if err != nil {
			return err
		}
		times = append(times, took)
	}
	return h.printRow(step, middle(times))
}

func (h *historyRun) printRow(step string, took time.Duration) error {
	peakKiB, peakErr := procNumber(h.node.PID(), "status", "VmHWM")
	read, readErr := harness.BytesRead(h.node.PID())
	fmt.Printf("| %s | %.3f | %d | %d | %d |\n",
		step, took.Seconds(), peakKiB*1024/1e6, read/1e6, diskUse(h.cfg.dir)/1e6)
	return errors.Join(peakErr, readErr)
}

// load creates the quiet keys, and updates them in turn, evenly spread over the other changes.
func (h *historyRun) load(ctx context.Context) error {
	begin := time.Now()
	rnd := rand.NewChaCha8([32]byte{'h'})
	for i := range quietKeys + quietUpdates {
		key := fmt.Sprintf("%s%03d", quietPrefix, i%quietKeys)
		value := randomValue(rnd, h.cfg.valueSize)
		put, err := h.api.Put(ctx, key, value)
		if err != nil {
			return err
		}
		h.written = append(h.written, client.Entry{
			Key:         key,
			Value:       value,
			ModifyIndex: put.ModifyIndex,
			Time:        time.Now(),
		})
		if i < quietKeys {
			continue
		}
		if err := h.changeOthers(ctx, rnd, h.changes/quietUpdates); err != nil {
			return err
		}
		if len(h.written)%quietKeys == 0 {
			fmt.Fprintf(os.Stderr, "%d %% of the changes after %v\n",
				100*(i+1-quietKeys)/quietUpdates, time.Since(begin).Round(time.Second))
		}
	}
	return h.printRow("load", time.Since(begin))
}

// changeOthers changes n random keys in concurrent transactions.
func (h *historyRun) changeOthers(ctx context.Context, rnd *rand.ChaCha8, n int) error {
	var wg sync.WaitGroup
	errs := make([]error, (n+otherBatch-1)/otherBatch)
	for i := range errs {
		items := map[string][]byte{}
		for len(items) < min(otherBatch, n-i*otherBatch) {
			items[benchKey(int(rnd.Uint64()%otherKeys))] = randomValue(rnd, h.cfg.valueSize)
		}
		wg.Go(func() { _, errs[i] = h.api.BatchSet(ctx, items) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// measureRequests restarts the node before each request, so that none fills a cache for the next.
func (h *historyRun) measureRequests(ctx context.Context) error {
	created := h.written[quietKeys-1]
	byIndex := client.Point{Index: created.ModifyIndex}
	var errs []error
	for _, r := range []struct {
		name string
		send func() error
	}{
		{"history of a key", func() error { return h.versions(ctx) }},
		{"log of the prefix", func() error { return h.log(ctx) }},
		{"diff by index", func() error { return h.diff(ctx, byIndex) }},
		{"diff by time", func() error { return h.diff(ctx, client.Point{Time: created.Time}) }},
		{"undo", func() error { return h.undo(ctx, byIndex) }},
	} {
		if _, err := h.restart(ctx); err != nil {
			return err
		}
		begin := time.Now()
		if err := r.send(); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		took := time.Since(begin)
		errs = append(errs, h.printRow(r.name, took))
		if took > historyGoal {
			errs = append(errs, fmt.Errorf("%s took more than %v", r.name, historyGoal))
		}
	}
	page, err := h.api.ListEntries(ctx, client.ListOptions{Prefix: quietPrefix})
	if err == nil {
		err = expect("keys after the undo", page.Entries, h.written[:quietKeys], sameValue)
	}
	return errors.Join(append(errs, err)...)
}

func (h *historyRun) versions(ctx context.Context) error {
	key := h.written[0].Key
	log, err := h.api.Changes().Log(ctx, client.LogOptions{Key: key})
	if err != nil {
		return err
	}
	var got []client.Entry
	for _, change := range slices.Backward(log.Changes) {
		entry, err := h.api.Get(ctx, key, client.At(change.Index))
		if err != nil {
			return err
		}
		got = append(got, entry)
	}
	want := slices.DeleteFunc(slices.Clone(h.written), func(e client.Entry) bool { return e.Key != key })
	return expect("versions", got, want, func(got, want client.Entry) bool {
		return got.ModifyIndex == want.ModifyIndex && sameValue(got, want)
	})
}

func (h *historyRun) log(ctx context.Context) error {
	var got []client.LogEntry
	o := client.LogOptions{Prefix: quietPrefix, Limit: 1000}
	for more := true; more; more = o.After != "" {
		page, err := h.api.Changes().Log(ctx, o)
		if err != nil {
			return err
		}
		got = append(got, page.Changes...)
		o.After = page.Next
	}
	slices.Reverse(got)
	return expect("changes", got, h.written, func(c client.LogEntry, e client.Entry) bool {
		return c.Index == e.ModifyIndex && c.Key == e.Key
	})
}

func (h *historyRun) diff(ctx context.Context, from client.Point) error {
	var before, after []client.Entry
	o := client.DiffOptions{Prefix: quietPrefix, From: from, Values: true}
	err := h.api.Changes().Diff(ctx, o, func(page client.DiffPage) error {
		for _, d := range page.Differences {
			if d.Before == nil || d.After == nil {
				return fmt.Errorf("%s is %s, want updated with both values", d.Key, d.Kind)
			}
			before = append(before, *d.Before)
			after = append(after, *d.After)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(expect("old values", before, h.written[:quietKeys], sameValue),
		expect("new values", after, h.written[quietUpdates:], sameValue))
}

func (h *historyRun) undo(ctx context.Context, to client.Point) error {
	result, err := h.api.Changes().Rollback(ctx, client.RollbackOptions{Prefix: quietPrefix, To: to})
	if err == nil && result.Reverted != quietKeys {
		return fmt.Errorf("got %+v, want %d reverted keys", result, quietKeys)
	}
	return err
}

func sameValue(a, b client.Entry) bool { return a.Key == b.Key && slices.Equal(a.Value, b.Value) }

// expect returns an error for the first difference between a result and the written entries.
func expect[T any](what string, got []T, want []client.Entry, same func(T, client.Entry) bool) error {
	if len(got) != len(want) {
		return fmt.Errorf("got %d %s, want %d", len(got), what, len(want))
	}
	for i, e := range want {
		if !same(got[i], e) {
			return fmt.Errorf("the %s differ from the write of %s at index %d", what, e.Key, e.ModifyIndex)
		}
	}
	return nil
}
