package mvcc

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

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

// After a crash the log is applied again, and Badger reads logs of memtables again, so a record
// that was deleted may be in a newer table than its tombstone. The sweeper then writes the
// tombstone again: a compaction of the older tables drops the first one.
func TestTombstonesAreWrittenAgain(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small, RangeAfter: 1, withoutSweeper: true})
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
	put(t, db, 1, string(a), string(value), string(due), "-", string(held), "-", string(b), string(plain))
	u := db.NewUpdate(2)
	tx := u.At(2)
	if err := tx.DeleteRange(nil); err != nil {
		t.Fatal(err)
	}
	tx.Set(b, plain)
	if _, err := u.Commit(2); err != nil {
		t.Fatal(err)
	}
	eng := db.engine.Load()
	for range 2 {
		s := sweepStep{of: eng.ranges.Load().list[0], from: []byte(keys.KVPrefix)}
		if err := s.read(eng); err != nil {
			t.Fatal(err)
		}
		slices.SortFunc(s.dead, slices.Compare)
		if got, want := fmt.Sprintf("%q", s.dead), fmt.Sprintf("%q", [][]byte{a, due, held}); got != want {
			t.Fatalf("tombstones of %s, want %s", got, want)
		}
		if err := eng.writeDeletions(s.dead, 2); err != nil {
			t.Fatal(err)
		}
	}
}

// A sweeper that is awake does not wait for the end of the commit that adds a range tombstone. Here
// the commit also writes a key into a gap, and the sweeper must count that key.
func TestTheSweeperCountsTheKeysOfAnUnfinishedCommit(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true, Badger: small, RangeAfter: 1, withoutSweeper: true})
	value := string(asKV([]byte("v")))
	put(t, db, 1, "kv:a/1", value, "kv:a/2", value, "kv:b", value, "kv:c", value)
	u := db.NewUpdate(2)
	if err := u.At(2).DeleteRange([]byte("a/")); err != nil { // leaves a gap
		t.Fatal(err)
	}
	if _, err := u.Commit(2); err != nil {
		t.Fatal(err)
	}
	u = db.NewUpdate(3)
	u.At(3).Set([]byte("kv:a/2"), []byte(value))
	if err := u.At(4).DeleteRange(nil); err != nil {
		t.Fatal(err)
	}

	// A reader of the gaps stops the commit before it updates them. Afterwards the sweeper runs,
	// before the commit publishes.
	gapsMu := &db.engine.Load().gaps.mu
	gapsMu.RLock()
	resume := sync.OnceFunc(gapsMu.RUnlock)
	defer resume()
	committed := make(chan error, 1)
	go func() {
		_, err := u.CommitWith(4, func([]history.Change) error { return db.sweepAll() })
		committed <- err
	}()
	testkit.Until(t, "a commit that waits for the gaps", func() bool { return hasWriter(gapsMu) })
	if db.engine.Load().ranges.Load().anyBetween(3, 4) {
		t.Error("the sweeper can find the range tombstone while the gap still covers a/2")
	}
	resume()
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	if got := db.Counts().Keys; got != 0 {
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
	db, err := Open(Options{Dir: t.TempDir(), Badger: small, RangeAfter: 1, withoutSweeper: true}, log)
	if err != nil {
		t.Fatal(err)
	}
	defer closeDB(t, db)
	value := string(asKV([]byte("v")))
	put(t, db, 1, "kv:a", value, "kv:b", value)
	u := db.NewUpdate(2)
	if err := u.At(2).DeleteRange(nil); err != nil {
		t.Fatal(err)
	}
	if _, err := u.Commit(2); err != nil {
		t.Fatal(err)
	}
	if err := db.MakeDurable(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	obstacle := filepath.Join(db.engine.Load().dir, "state.json.tmp")
	testkit.Eventually(t, "a moment without a write of the state", func() error { return os.Mkdir(obstacle, 0o700) })
	db.wg.Go(db.sweeper)
	testkit.Until(t, "the error of the sweeper", failed.Load)
	if err := errors.Join(os.RemoveAll(obstacle), db.WaitSwept(testkit.Context(t))); err != nil {
		t.Fatal(err)
	}
}
