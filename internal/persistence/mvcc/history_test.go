package mvcc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

// The history is kept for increments since the newest full backup, until it exceeds its
// limit. What was written before a restart counts.
func TestTheHistoryIsKeptForBackups(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	o := Options{Dir: t.TempDir(), Badger: small, History: History{MinAge: 1, MinIndexes: 5, MaxIndexes: 10, MaxBytes: 4 * mib}}
	db := openTest(t, o)
	mark, err := keys.EncodeRecord(&record.Backups{Full: 20, Increment: 30})
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(0)
	write := func(n int) {
		for range n {
			index++
			put(t, db, index, "kv:k", strings.Repeat(fmt.Sprint(index%10), mib/4))
			db.noteAge(time.Now(), index)
		}
		if err := db.MakeDurable(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		db.AdvanceFloor(index)
	}
	check := func(when string, oldest uint64) {
		t.Helper()
		h, err := db.History()
		if err != nil || h.Oldest != oldest || h.FullBackup != 20 || h.Bytes > h.Limit+mib {
			t.Fatalf("%s: %+v, %v; the oldest should be %d", when, h, err, oldest)
		}
	}
	for index < 30 { // small ones
		index++
		put(t, db, index, fmt.Sprint("kv:", index), "v")
	}
	index++
	put(t, db, index, "sys:backups", string(mark))
	write(10)
	check("within the bound", 20)
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	db = openTest(t, o)
	db.Publish(index)
	db.AdvanceFloor(index)
	check("after a restart", 20)
	write(10)
	if h, err := db.History(); err != nil || h.Oldest <= 30 {
		t.Fatalf("over the bound: %+v, %v", h, err)
	}
}

// Heavy writes do not break the chain of continuous backups. A long outage of the destination does.
func TestTheHistoryOfAChainMayExceedItsLimitForAWhile(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small, History: History{MinAge: 1, MinIndexes: 1, MaxBytes: 4500}})
	mark, err := keys.EncodeRecord(&record.Backups{ChainBase: 3, ChainTip: 17})
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index <= 20; index++ {
		put(t, db, index, "kv:k", strings.Repeat("v", 1000), "sys:backups", string(mark))
		db.noteAge(time.Now(), index)
	}
	if err := db.MakeDurable(t.Context(), 20); err != nil {
		t.Fatal(err)
	}
	db.AdvanceFloor(20)
	if db.Floor() != 3 {
		t.Errorf("right after the writes the floor is %d, want the base", db.Floor())
	}
	db.ages.mu.Lock()
	for i, s := range db.ages.samples {
		db.ages.samples[i].at = s.at.Add(-chainGrace)
	}
	db.ages.mu.Unlock()
	db.AdvanceFloor(20)
	if db.Floor() != 17 {
		t.Errorf("later the floor is %d, want the tip, which is within the limit", db.Floor())
	}
}

// Older samples are dropped more, so that the history of a week is covered.
func TestAgesThinOut(t *testing.T) {
	testkit.Long(t)
	var a ages
	const n = 200_000
	for i := range n {
		a.note(ageSample{index: uint64(i), bytes: int64(i)})
	}
	if len(a.samples) > maxAges {
		t.Errorf("%d samples", len(a.samples))
	}
	if s, known := a.since(n / 2); !known || s.index > n/2 || s.index < n/4 {
		t.Errorf("half way: %+v", s)
	}
	if got := a.indexWithin(n, 100); got < n-100 || got > n-95 {
		t.Errorf("within 100 bytes of the end: %d", got)
	}
}
