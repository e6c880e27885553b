package mvcc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// TestChangesAreWholeIndexes: an index with more changes than the limit is
// returned alone and complete.
func TestChangesAreWholeIndexes(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small})
	put(t, db, 1, "kv:before", "x")
	var pairs []string
	for i := range 500 {
		pairs = append(pairs, fmt.Sprintf("kv:k%03d", i), "x")
	}
	put(t, db, 2, pairs...)
	put(t, db, 3, "kv:after", "x")
	var sizes []int
	for after, more := uint64(0), true; more; {
		var page []Change
		var err error
		page, more, err = changesPage(context.Background(), db, []byte("kv:"), after, 1<<40, 10)
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, len(page))
		after = page[len(page)-1].Index
	}
	if fmt.Sprint(sizes) != "[1 500 1]" {
		t.Fatal(sizes)
	}
}

// A watch chooses between the history and its memory by its position. If the first piece of a large
// index moved the position, the watch could get that index again from its memory.
func TestTheFirstPieceOfAnIndexDoesNotMoveThePosition(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small})
	put(t, db, 5, "kv:a", "x", "kv:b", "x", "kv:c", "x")
	b := db.Backlog(nil)
	b.remembers = 2
	var steps []string
	for after := uint64(0); after < 5; {
		page, complete, err := b.Next(t.Context(), after, 5, 2)
		if err != nil {
			t.Fatal(err)
		}
		steps = append(steps, fmt.Sprintf("%d up to %d", len(page), complete))
		after = complete
	}
	if got, want := strings.Join(steps, ", "), "0 up to 4, 2 up to 4, 1 up to 5"; got != want {
		t.Errorf("the changes came as %s, want %s", got, want)
	}
}

// A scan reads everything newer than its start. A lagging reader does not do that for every
// page, and other readers of the same changes do not repeat it.
func TestReadersOfTheHistoryShareAScan(t *testing.T) {
	db := filled(t, Options{InMemory: true, Badger: small}, 5000)
	b := db.Backlog(nil)
	page, complete, err := b.Next(t.Context(), 0, 5000, 100)
	if err != nil {
		t.Fatal(err)
	}
	read := len(page)
	for range maxScans { // no other scan can begin
		leave, err := db.enterHistory(t.Context(), db.scans)
		if err != nil {
			t.Fatal(err)
		}
		defer leave()
	}
	ctx := testkit.Context(t)
	for complete < 5000 {
		page, complete, err = b.Next(ctx, complete, 5000, 100)
		if err != nil {
			t.Fatal(err)
		}
		read += len(page)
	}
	if read != 5000 {
		t.Errorf("%d of 5000 changes", read)
	}
	page, complete, err = db.Backlog(nil).Next(ctx, 1234, 1240, 100)
	if err != nil || len(page) != 6 || page[0].Index != 1235 || complete != 1240 {
		t.Errorf("another reader got %d changes up to %d: %v", len(page), complete, err)
	}
}

// Readers that wait for a slot at the same time use the scan of the first one. Its memory is
// released when they are done.
func TestWaitingReadersShareAScan(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := filled(t, Options{InMemory: true, Badger: small}, 100)
		all := takeAllScans(t, db)
		var readers sync.WaitGroup
		for range 20 {
			readers.Go(func() {
				if page, _, err := db.Backlog(nil).Next(t.Context(), 0, 100, 100); err != nil || len(page) != 100 {
					t.Errorf("%d changes: %v", len(page), err)
				}
			})
		}
		synctest.Wait()
		db.scans.Shrink(all, maxScans-1)
		readers.Wait()
		scans := func() int {
			cache := &db.engine.Load().scanned
			cache.mu.Lock()
			defer cache.mu.Unlock()
			return len(cache.scans)
		}
		if scans() != 1 {
			t.Errorf("20 readers needed %d scans", scans())
		}
		time.Sleep(scanLifetime + 2*ageStep)
		if scans() != 0 {
			t.Errorf("%d unused scans stay in memory", scans())
		}
	})
}

func TestTheScanCacheIsBounded(t *testing.T) {
	for _, size := range []int{0, maxRememberedBytes} {
		var c scanCache
		for i := range uint64(2 * maxCachedScans) {
			c.add(&historyScan{after: i, complete: i + 1, bytes: size})
			if c.find(nil, i) == nil || len(c.scans) > maxCachedScans || c.bytes() > maxCachedBytes {
				t.Fatalf("after scan %d the cache has %d scans with %d bytes", i, len(c.scans), c.bytes())
			}
		}
	}
}

func TestChangesBoundTheirBytes(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small})
	for i := uint64(1); i <= testkit.Size[uint64](10, 40); i++ {
		put(t, db, i, fmt.Sprintf("kv:%d", i), strings.Repeat("v", 500_000))
	}
	page, more, err := changesPage(context.Background(), db, nil, 0, 40, 1000)
	if err != nil || !more || len(page) < 2 || len(page) > 3 {
		t.Fatalf("%d changes of half a MB, more: %v, %v", len(page), more, err)
	}
	page, more, err = changesPage(context.Background(), db, nil, page[len(page)-1].Index, 4, 1000)
	if err != nil || more || len(page) == 0 || page[len(page)-1].Index != 4 {
		t.Fatalf("%d changes, more: %v, %v", len(page), more, err)
	}
}

func TestScansOfTheHistoryEnd(t *testing.T) {
	db := filled(t, Options{InMemory: true, Badger: small}, 2000)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, _, err := changesPage(ctx, db, nil, 0, 2000, 10); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if _, _, err := db.Digest(ctx, 2000); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	// With every slot taken, other scans wait.
	for range maxScans {
		leave, err := db.enterHistory(context.Background(), db.scans)
		if err != nil {
			t.Fatal(err)
		}
		defer leave()
	}
	if _, _, err := changesPage(ctx, db, nil, 0, 2000, 10); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if changed, err := db.ChangedSince(ctx, []byte("kv:k1"), true, 5); !changed || err != nil {
		t.Fatal("an exact key needs no place", changed, err)
	}
}

// A Backlog never reports an index as complete that is not published.
func TestABacklogEndsAtThePublished(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small})
	db.Publish(10)
	_, complete, err := db.Backlog(nil).Next(context.Background(), 10, 20, 100)
	if err != nil || complete > 10 {
		t.Errorf("complete up to %d (%v), but only 10 is published", complete, err)
	}
}

func takeAllScans(t *testing.T, db *DB) *fair.Claim {
	t.Helper()
	all := &fair.Claim{Size: maxScans}
	if err := db.scans.Take(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestOwnersTakeTurnsToScan(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := memoryDB(t)
		all := takeAllScans(t, db)
		entered := make(chan string, maxScans)
		for _, group := range []string{"flooder", "flooder", "flooder", "other"} {
			go func() {
				if _, err := db.enterHistory(fair.NewContext(t.Context(), fair.Owner{Group: group}), db.scans); err == nil {
					entered <- group
				}
			}()
			synctest.Wait()
		}
		db.scans.Release(all)
		first, second := <-entered, <-entered
		if first == second {
			t.Errorf("%s has both slots", first)
		}
	})
}
