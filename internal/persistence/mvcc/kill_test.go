package mvcc

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/testkit"
)

// childDir names, in the environment of a child process, the directory it works in.
const childDir = "KONSUL_TEST_CHILD_DIR"

// child starts this test binary again, to run one test in a process that can be killed.
func child(t *testing.T, test, dir string, env ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+test+"$", "-test.count=1")
	cmd.Env = append(append(os.Environ(), childDir+"="+dir), env...)
	return cmd
}

// fixedEntries returns the generator of a log that parent and child agree on.
func fixedEntries() (next func() entry) {
	r := rand.New(rand.NewPCG(1, 3))
	return func() entry { return randomEntry(r, 10_000) } // about a quarter are blobs
}

// fixedLog returns the first n entries of that log.
func fixedLog(n uint64) []entry {
	log, next := make([]entry, n), fixedEntries()
	for i := range log {
		log[i] = next()
	}
	return log
}

const (
	killLogLen = 20_000
	killBatch  = 16
	// afterCollection is a failpoint of the child, after a collection that has found garbage.
	afterCollection = "child.after-collection"
)

var killOptions = Options{Badger: small, History: noDelay, RangeAfter: 3}

// TestChildApplies runs in the child: it applies the log, makes it durable now
// and then, prints that, and collects garbage, until it is killed.
func TestChildApplies(t *testing.T) {
	dir := os.Getenv(childDir)
	if dir == "" {
		return // not a child
	}
	o := killOptions
	o.Dir = dir
	// A sweep reaches these failpoints only if its range tombstone is durable. The sweeper usually
	// finishes before that, so the child itself sweeps after MakeDurable.
	point := os.Getenv("KONSUL_FAILPOINTS")
	o.withoutSweeper = point == "sweep.after-sync=kill" || point == "sweep.after-state=kill"
	db := openTest(t, o)
	next := fixedEntries()
	watermark := db.Watermark() // an earlier child may have raised it, and no node replays entries below it
	for range watermark {
		next()
	}
	for first := watermark + 1; first <= killLogLen; first++ {
		u := db.NewUpdate(first)
		last := first
		for next().run(u.At(last)); last%killBatch != 0 && !u.Full(); next().run(u.At(last)) {
			last++
		}
		if _, err := u.Commit(last); err != nil {
			t.Fatal(err)
		}
		first = last
		if last%(20*killBatch) == 0 {
			if err := db.MakeDurable(context.Background(), last); err != nil {
				t.Fatal(err)
			}
			if o.withoutSweeper {
				if err := db.store.Sweep(); err != nil {
					t.Fatal(err)
				}
			}
			// Only a short distance leaves so much garbage that a busy engine copies blobs.
			distance := []uint64{40, 500}[last/(20*killBatch)%2]
			db.AdvanceWatermark(last - min(last, distance))
			fmt.Printf("durable %d\n", last)
			if _, err := db.CollectGarbage(t.Context()); err != nil {
				t.Fatal(err)
			}
			if db.Watermark() > 0 {
				failpoint.Hit(afterCollection)
			}
		}
	}
}

// startApplying runs TestChildApplies in dir until it has printed a few durable
// indexes. It returns the running child and a function that, once the child is
// dead, returns the last durable index it printed.
func startApplying(t *testing.T, dir string, rounds int) (cmd *exec.Cmd, lastDurable func() uint64) {
	t.Helper()
	cmd = child(t, "TestChildApplies", dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	var last uint64
	next := func() bool {
		for lines.Scan() {
			if n, ok := strings.CutPrefix(lines.Text(), "durable "); ok {
				last, _ = strconv.ParseUint(n, 10, 64)
				return true
			}
		}
		return false
	}
	for range rounds {
		if !next() {
			t.Fatal("the child ended early")
		}
	}
	return cmd, func() uint64 {
		for next() {
		}
		_ = cmd.Wait() // it was killed
		return last
	}
}

// judge opens what a killed child left and compares it with the model:
// everything durable exists, and replaying the log restores the rest.
func judge(t *testing.T, dir string, durable uint64) {
	t.Helper()
	o := killOptions
	o.Dir = dir
	m := &machine{t: t, r: rand.New(rand.NewPCG(1, 1)), o: o, model: newModel()}
	m.open()
	defer m.close()
	got := m.db.DurableIndex()
	if got < durable {
		t.Fatalf("durable index is %d, the child had said %d", got, durable)
	}
	ahead := m.db.MaxVersion()
	end := min(max(ahead, got)+300, killLogLen)
	m.log = fixedLog(end)
	for i := range end {
		m.model.apply(i+1, m.log[i])
	}
	m.check(got)
	m.applied = got
	m.checkPast()
	m.db.store.SetCounts(got, m.model.counts(got))
	m.counted = true
	m.applyTo(end)
	m.check(end)
	m.checkPast()
}

// TestKilledWhileApplying: after kill -9 at any moment, a replay from the durable
// index restores everything.
func TestKilledWhileApplying(t *testing.T) {
	testkit.Long(t)
	for round := range testkit.Size(2, 4) {
		dir := t.TempDir()
		cmd, lastDurable := startApplying(t, dir, 1+round)
		<-time.After(time.Duration(rand.IntN(60)) * time.Millisecond)
		if err := cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		judge(t, dir, lastDurable())
	}
}
