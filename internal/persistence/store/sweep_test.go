package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

// After a crash the log is applied again, and Badger reads logs of memtables again, so a record
// that was deleted may be in a newer table than its tombstone. The sweeper then writes the
// tombstone again: a compaction of the older tables drops the first one.
func TestTombstonesAreWrittenAgain(t *testing.T) {
	s := openTest(t, Options{InMemory: true, Badger: small, NoSweeper: true})
	a, b := keys.KVKey([]byte("a")), keys.KVKey([]byte("b"))
	value, err := keys.EncodeRecord(&record.KV{Deadline: 5, Session: "s"})
	if err != nil {
		t.Fatal(err)
	}
	due, held := keys.DueKey(5, a), keys.HeldKey("s", []byte("a"))
	plain, err := keys.EncodeRecord(&record.KV{})
	if err != nil {
		t.Fatal(err)
	}
	put(t, s, 1, string(a), string(value), string(due), "-", string(held), "-", string(b), string(plain))
	deleteRange(t, s, 2, "", string(b), string(plain))
	d := s.Live()
	for range 2 {
		step := sweepStep{of: d.ranges.Load().list[0], from: []byte(keys.KVPrefix)}
		if err := step.read(d); err != nil {
			t.Fatal(err)
		}
		slices.SortFunc(step.dead, slices.Compare)
		if got, want := fmt.Sprintf("%q", step.dead), fmt.Sprintf("%q", [][]byte{a, due, held}); got != want {
			t.Fatalf("tombstones of %s, want %s", got, want)
		}
		if err := d.writeDeletions(step.dead, 2); err != nil {
			t.Fatal(err)
		}
	}
}

// A sweeper that is awake does not wait for the end of the commit that adds a range tombstone. Here
// the commit also writes a key into an empty range, and the sweeper must count that key.
func TestTheSweeperCountsTheKeysOfAnUnfinishedCommit(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{InMemory: true, Badger: small, NoSweeper: true})
	value := string(keys.EmptyRecord())
	put(t, s, 1, "kv:a/1", value, "kv:a/2", value, "kv:b", value, "kv:c", value)
	deleteRange(t, s, 2, "a/") // leaves an empty range
	writes, effects := write(t, s, 3, "kv:a/2", value)
	effects.Ranges, effects.RangeAt = [][]byte{nil}, 4

	// A reader of the ranges stops the commit before it updates them. Afterwards the sweeper runs,
	// before the commit publishes.
	emptyMu := &s.Live().empty.mu
	emptyMu.RLock()
	resume := sync.OnceFunc(emptyMu.RUnlock)
	defer resume()
	committed := make(chan error, 1)
	go func() {
		s.Live().Finish(writes, effects)
		committed <- s.Sweep()
	}()
	testkit.Until(t, "a commit that waits for the empty ranges", func() bool { return hasWriter(emptyMu) })
	if s.Live().ranges.Load().anyBetween(3, 4) {
		t.Error("the sweeper can find the range tombstone while the empty range still covers a/2")
	}
	resume()
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	if got := s.Live().Counts().Keys; got != 0 {
		t.Errorf("Counts has %d keys after all were deleted", got)
	}
}

// hasWriter reports whether a writer holds mu or waits for it.
func hasWriter(mu *sync.RWMutex) bool {
	free := mu.TryRLock()
	if free {
		mu.RUnlock()
	}
	return !free
}

func TestTheSweeperTriesAgain(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	var failed atomic.Bool
	log := hclog.New(&hclog.LoggerOptions{Exclude: func(_ hclog.Level, msg string, _ ...any) bool {
		if strings.Contains(msg, "deleted by prefix") {
			failed.Store(true)
		}
		return true
	}})
	s, err := start(Options{Dir: t.TempDir(), Badger: small, NoSweeper: true}, log)
	if err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, s)
	value := string(keys.EmptyRecord())
	put(t, s, 1, "kv:a", value, "kv:b", value)
	deleteRange(t, s, 2, "")
	if err := s.Live().MakeDurable(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	obstacle := filepath.Join(s.Live().path, "state.json.tmp")
	testkit.Eventually(t, "a moment without a write of the state", func() error { return os.Mkdir(obstacle, 0o700) })
	s.wg.Go(s.sweeper)
	testkit.Until(t, "the error of the sweeper", failed.Load)
	if err := errors.Join(os.RemoveAll(obstacle), s.WaitSwept(testkit.Context(t))); err != nil {
		t.Fatal(err)
	}
}

func TestTheRangeTombstonesOfAnEntryEndTogether(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{InMemory: true, Badger: small, NoSweeper: true})
	put(t, s, 1, "kv:0007/a", string(keys.EmptyRecord()))
	writes, effects := write(t, s, 2)
	effects.RangeAt = 2
	for i := range maxRanges {
		effects.Ranges.Add(fmt.Appendf(nil, "%04d/", i))
	}
	for range 2 { // the second is a replay
		s.Live().Finish(writes, effects)
	}
	s.Live().Publish(2)
	require.True(t, s.SweeperIsBehind())
	require.NoError(t, s.Sweep())
	require.False(t, s.SweeperIsBehind())
	require.Zero(t, s.Live().Counts().Keys)
	require.Empty(t, s.Live().pins, "the watermark is free")
}
