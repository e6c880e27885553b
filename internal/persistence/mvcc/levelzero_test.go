package mvcc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// While Badger's first compaction out of level zero runs, another may merge newer tables of
// level zero with each other. It drops deletions if no lower level has their keys' range:
// what they deleted is in the tables of the first.
func TestADeletionOutlivesAMergeOfLevelZero(t *testing.T) {
	t.Parallel()
	testkit.Long(t)
	if testkit.Race() {
		t.Skip("too much data for the race detector")
	}
	for name, low := range map[string]bool{"no lower level": false, "a lower level with other keys": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			deletionOutlivesMerge(t, low)
		})
	}
}

func deletionOutlivesMerge(t *testing.T, low bool) {
	t.Helper()
	for range 20 { // either of two compactors may be first
		db, stop := firstCompaction(t, Options{withMerges: true}, low)
		if db == nil {
			continue
		}
		index := db.Published() + 1
		put(t, db, index, "kv:key", "")
		for range 6 {
			index = fillMemtable(t, db, index)
		}
		if err := db.MakeDurable(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		db.AdvanceFloor(index)
		eng := db.engine.Load()
		testkit.Until(t, "a merge of level zero", func() bool { // Badger merges tables that are 10 s old
			return hasTable(eng, func(t badger.TableInfo) bool { return t.Level == 0 && t.OnDiskSize > 3*minMemTableSize })
		})
		stop()
		testkit.Until(t, "the end of the first compaction", func() bool {
			return hasTable(eng, func(t badger.TableInfo) bool { return t.Level > 0 && t.OnDiskSize > 1<<20 })
		})
		if value, found, err := db.mustView(t).Get([]byte("kv:key")); err != nil || found {
			t.Errorf("the key is back: %d bytes, %v", len(value), err)
		}
		return
	}
	t.Fatal("the compactor that merges was always first")
}

// A merge of level zero builds one table in memory, and blobs take three times their size there.
func TestTablesAreNotMergedOnLevelZero(t *testing.T) {
	t.Parallel()
	testkit.Long(t)
	if testkit.Race() {
		t.Skip("too much data for the race detector")
	}
	for range 20 { // either of two compactors may be first
		db, _ := firstCompaction(t, Options{}, false)
		if db == nil {
			continue
		}
		for i := range uint64(45) {
			put(t, db, db.Published()+1, "kv:hot", string(randomBytes(i, 1_000_000)))
		}
		time.Sleep(15 * time.Second) // Badger merges tables that are 10 s old
		merged := func(t badger.TableInfo) bool {
			return t.OnDiskSize > 3*minMemTableSize
		}
		if hasTable(db.engine.Load(), merged) {
			t.Error("tables were merged")
		}
		return
	}
	t.Fatal("the compactor that merges was always first")
}

// firstCompaction returns an engine whose first compaction, which has kv:key, is blocked
// until stop is called; nil if the compactor ran it that merges tables of level zero.
func firstCompaction(t *testing.T, o Options, low bool) (*DB, func()) {
	t.Helper()
	hold := holdCompaction{hclog.NewNullLogger(), new(atomic.Bool), make(chan string, 1), make(chan struct{})}
	o.Dir = t.TempDir()
	o.History = noDelay
	db, err := Open(o, hold)
	if err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() { close(hold.goOn) })
	t.Cleanup(func() {
		stop()
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	if low {
		put(t, db, 1, "sys:cluster", "id")
		replaceByItself(t, db)
	}
	put(t, db, 2, "kv:key", "value")
	for index := uint64(2); ; {
		index = fillMemtable(t, db, index)
		select {
		case line := <-hold.first:
			if strings.Contains(line, "[0] LOG") {
				stop()
				return nil, nil
			}
			return db, stop
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// holdCompaction is a logger that blocks the first compaction that logs to it.
type holdCompaction struct {
	hclog.Logger
	held  *atomic.Bool
	first chan string
	goOn  chan struct{}
}

func (h holdCompaction) Named(string) hclog.Logger { return h }
func (h holdCompaction) IsTrace() bool             { return true }

func (h holdCompaction) Trace(msg string, _ ...any) {
	if strings.Contains(msg, "LOG Compact. Added") && h.held.CompareAndSwap(false, true) {
		h.first <- msg
		<-h.goOn
	}
}

// replaceByItself moves all that db has into the lowest level.
func replaceByItself(t *testing.T, db *DB) {
	t.Helper()
	v, err := db.Snapshot(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	_, err = v.WriteTo(t.Context(), &b, snapshot.Header{ClusterID: "id"})
	v.Close()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Replace(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	if eng := db.engine.Load(); !hasTable(eng, func(t badger.TableInfo) bool { return t.Level > 0 }) {
		t.Fatal("there is no lower level")
	}
}

// fillMemtable writes 9 MB, without blobs.
func fillMemtable(t *testing.T, db *DB, index uint64) uint64 {
	t.Helper()
	for range 9 {
		index++
		value := string(randomBytes(index, 4000))
		var pairs []string
		for i := range 250 {
			pairs = append(pairs, fmt.Sprint("kv:fill", index, "/", i), value)
		}
		put(t, db, index, pairs...)
	}
	return index
}

func hasTable(eng *engineDir, is func(badger.TableInfo) bool) bool {
	for _, t := range eng.bdb.Tables() {
		if is(t) {
			return true
		}
	}
	return false
}

// Badger's discard version is withdrawn even while the floor cannot be written.
func TestTheFloorIsTakenBackWhenItCannotBeWritten(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	db, err := Open(Options{Dir: t.TempDir(), Badger: BadgerOptions{MemTableSize: minMemTableSize},
		History: noDelay}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}()
	put(t, db, 1, "sys:cluster", "id")
	put(t, db, 2, "kv:a", "value")
	replaceByItself(t, db)
	eng := db.engine.Load()
	index := db.Published()
	testkit.Until(t, "a discard version", func() bool {
		index = fillMemtable(t, db, index)
		if err := db.MakeDurable(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		db.AdvanceFloor(index)
		return eng.discardVersion > 0
	})
	testkit.Eventually(t, "a moment without a write of the state", func() error {
		return os.Mkdir(filepath.Join(eng.dir, "state.json.tmp"), 0o700)
	})
	index = fillMemtable(t, db, index)
	if err := db.MakeDurable(t.Context(), index); err == nil {
		t.Fatal("the state was written")
	}
	eng.durable.Store(index)
	eng.compactions.CheckOrder([]badger.TableInfo{{ID: 1, MaxVersion: 2}, {ID: 2, MaxVersion: 1}}) // in the wrong order
	db.AdvanceFloor(index)
	if eng.savedFloor == eng.floor.Load() {
		t.Fatal("the floor was written")
	}
	if eng.discardVersion > 0 {
		t.Errorf("Badger may drop what is below %d", eng.discardVersion)
	}
	if err := os.Remove(filepath.Join(eng.dir, "state.json.tmp")); err != nil {
		t.Fatal(err)
	}
}
