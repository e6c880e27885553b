//go:build failpoints

package sim

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

var (
	runFor    = flag.Duration("for", 10*time.Second, "how long TestSimulation starts new runs")
	seed      = flag.Uint64("seed", 0, "the seed of every run; 0 = a new one each time")
	faults    = flag.String("faults", "", "the kinds of faults, separated by commas; empty = the seed chooses")
	workers   = flag.Int("workers", runtime.NumCPU(), "how many runs TestSimulation has at a time")
	failures  = flag.Int("failures", 1, "the number of failed runs after which TestSimulation ends")
	keep      = flag.String("keep", os.TempDir(), "the directory for the logs of failed runs")
	detailLog = flag.String("log", "", "the file for the log of TestOneRun; TestSimulation sets it")
)

// TestSimulation starts runs until the time is over. Each has a process of its own, because
// failpoints are global, and so that a panic or a hang also has a seed and a timeline.
func TestSimulation(t *testing.T) {
	end := time.Now().Add(*runFor)
	var passed, failed, thinned, copied, interrupted, overlapped atomic.Int64
	largeLines := []string{unfinishedLine, completedLine, abortedLine, undoneLine, copyLine, moveLine}
	large := make([]atomic.Int64, len(largeLines))
	var wg sync.WaitGroup
	for range *workers {
		wg.Go(func() {
			for time.Now().Before(end) && failed.Load() < int64(*failures) {
				timeline, ok := runProcess(t)
				thinned.Add(int64(strings.Count(timeline, thinnedLine)))
				copied.Add(int64(strings.Count(timeline, copiedLine)))
				interrupted.Add(int64(strings.Count(timeline, interruptedLine)))
				overlapped.Add(int64(strings.Count(timeline, overlappedLine)))
				for i, line := range largeLines {
					large[i].Add(int64(strings.Count(timeline, line)))
				}
				if ok {
					passed.Add(1)
				} else {
					failed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d runs have passed, and %d have failed; %d nodes have thinned their history",
		passed.Load(), failed.Load(), thinned.Load())
	t.Logf("collections have written %d files of blobs; crash-collecting has killed %d nodes",
		copied.Load(), interrupted.Load())
	for i, line := range largeLines {
		t.Logf("%d large changes were %s", large[i].Load(), line)
	}
	t.Logf("messages have overlapped in %d runs", overlapped.Load())
	if *seed == 0 && passed.Load() >= 40 {
		require.Positive(t, overlapped.Load(), "the distances of the nodes no longer open a window")
		require.Positive(t, large[0].Load(), "the workload no longer interrupts large changes")
	}
}

func runProcess(t *testing.T) (timeline string, passed bool) {
	t.Helper()
	seed := *seed
	if seed == 0 {
		seed = 1 + rand.Uint64N(1e12)
	}
	scratch, err := os.MkdirTemp(scratchRoot(), "konsul-sim-")
	if err != nil {
		t.Error(err)
		return "", false
	}
	defer os.RemoveAll(scratch)
	log := filepath.Join(scratch, "log")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestOneRun$", "-test.timeout=3m",
		fmt.Sprint("-seed=", seed), "-faults="+*faults, "-log="+log)
	cmd.Env = append(os.Environ(), "TMPDIR="+scratch, "GOTMPDIR="+scratch, "GOMAXPROCS=1", "GODEBUG=tracebacklabels=1")
	output, err := cmd.CombinedOutput()
	if err == nil {
		return string(output), true
	}
	details, _ := os.ReadFile(log)
	kept := filepath.Join(*keep, fmt.Sprintf("konsul-sim-%d.log", seed))
	if err := os.WriteFile(kept, append(details, output...), 0o600); err != nil {
		t.Error(err)
	}
	t.Errorf("seed %d has failed (%v). Its timeline:\n%.60000s\nAll requests and the logs of the nodes are in %s.\n"+
		"To try the seed again: make simulate SEED=%[1]d FAULTS=%[5]s",
		seed, err, output, kept, *faults)
	return string(output), false
}

// scratchRoot prefers a file system in memory, because nodes sync their files all the time. A
// killed process loses no written data, so the syncs show nothing here; test/fault cuts the power.
func scratchRoot() string {
	const memory = "/dev/shm"
	_, free, _, err := filesys.Space(memory)
	if err == nil && free > 4<<30 {
		return memory
	}
	return os.TempDir()
}

// someLimits has the limits of the history. A short retention gives many files. Few bytes make the
// nodes thin them, and also split an index across files.
var someLimits = []HistoryLimits{
	{}, {}, {Retention: 10 * time.Minute}, {Retention: 10 * time.Minute},
	{Retention: 15 * time.Second}, {Retention: time.Minute},
	{Bytes: 32 << 10}, {Bytes: roomForSettings}, {Bytes: roomForSettings}, {Bytes: roomForSettings}, {Bytes: 192 << 10},
}

// TestOneRun is the process of one run. It prints the timeline as it goes.
func TestOneRun(t *testing.T) {
	if *detailLog == "" {
		t.Skip("TestSimulation starts it")
	}
	file, err := os.Create(*detailLog)
	require.NoError(t, err)
	defer file.Close()
	var lines atomic.Int64
	detail := func(line string) {
		lines.Add(1)
		_, _ = file.WriteString(line + "\n")
	}
	go reportStoppedClock(t.Context(), &lines)
	timeline := func(line string) {
		fmt.Println(line)
		detail(line)
	}
	o := Options{Seed: *seed, Duration: time.Minute, Timeline: timeline, Requests: detail}
	o.Limits = pick(rand.New(rand.NewPCG(*seed, 2)), someLimits...)
	if *faults != "" {
		o.Faults = strings.Split(*faults, ",")
	}
	bubble.Serial(t, func(t *testing.T) {
		timeline(Run(t, newBubbleWorld(t, *seed, timeline, detail), o))
	})
}

// reportStoppedClock ends the process if the log has stopped because goroutines wait for a
// sync.Mutex. It runs outside the bubble, in real time.
func reportStoppedClock(ctx context.Context, lines *atomic.Int64) {
	for before := int64(-1); ; before = lines.Load() {
		if sleep.For(ctx, time.Second) != nil {
			return
		}
		if lines.Load() != before {
			continue
		}
		dump := make([]byte, 16<<20)
		dump = dump[:runtime.Stack(dump, true)]
		waiting := stuckOnLocks(string(dump))
		if len(waiting) > 0 {
			fmt.Println("The clock stands still, because goroutines wait for a lock. "+
				"That is a deadlock, or the holder sleeps",
				"at a failpoint and the lock must be a failpoint.Mutex.\n\n"+strings.Join(waiting, "\n\n"))
			os.Exit(1)
		}
	}
}

// stuckOnLocks returns the stacks of the bubble's goroutines that wait for a lock, or nil if
// another goroutine can still release it. dump has all stacks, the caller's first.
//
// Go takes a goroutine out of its bubble while it helps the garbage collector, and it may hold a
// lock meanwhile. So a goroutine outside the bubble is busy too, unless it waits for a channel.
func stuckOnLocks(dump string) (waiting []string) {
	for _, stack := range strings.Split(dump, "\n\n")[1:] {
		state, _, _ := strings.Cut(stack, "\n")
		inBubble := strings.Contains(state, "synctest bubble")
		onChannel := strings.Contains(state, "[chan receive") || strings.Contains(state, "[select")
		switch {
		case strings.Contains(state, "(durable)"):
		case !inBubble && onChannel:
		case inBubble && strings.Contains(state, "Mutex."):
			waiting = append(waiting, stack)
		default:
			return nil
		}
	}
	return waiting
}

func TestStuckOnLocks(t *testing.T) {
	const waiter = "goroutine 20 [sync.Mutex.Lock, synctest bubble 1]:"
	const others = "goroutine 8 [running]:\n\ngoroutine 1 [chan receive]:\n\n" + waiter + "\n\n"
	for holder, want := range map[string][]string{
		"sleep (durable), synctest bubble 1": {waiter},
		"runnable, synctest bubble 1":        nil,
		"runnable":                           nil, // helps the garbage collector
		"GC assist wait":                     nil,
	} {
		require.Equal(t, want, stuckOnLocks(others+"goroutine 21 ["+holder+"]:"), holder)
	}
}
