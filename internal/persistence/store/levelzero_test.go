package store

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"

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
		s, stop := firstCompaction(t, Options{withMerges: true}, low)
		if s == nil {
			continue
		}
		index := s.Live().Published() + 1
		put(t, s, index, "kv:key", "")
		for range 6 {
			index = fillMemtable(t, s, index)
		}
		if err := s.Live().MakeDurable(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		s.Live().AdvanceWatermark(index)
		d := s.Live()
		testkit.Until(t, "a merge of level zero", func() bool { // Badger merges tables that are 10 s old
			return hasTable(d, func(t badger.TableInfo) bool {
				return t.Level == 0 && t.OnDiskSize > 3*minMemTableSize
			})
		})
		stop()
		testkit.Until(t, "the end of the first compaction", func() bool {
			return hasTable(d, func(t badger.TableInfo) bool { return t.Level > 0 && t.OnDiskSize > 1<<20 })
		})
		if value, found, err := readNewest(t, s).Get([]byte("kv:key")); err != nil || found {
			t.Errorf("the key is back: %d bytes, %v", len(value.Value), err)
		}
		return
	}
	t.Fatal("the compactor that merges was always first")
}

// A merge of level zero builds one table in memory, and that table has no size limit.
func TestTablesAreNotMergedOnLevelZero(t *testing.T) {
	t.Parallel()
	testkit.Long(t)
	if testkit.Race() {
		t.Skip("too much data for the race detector")
	}
	for range 20 { // either of two compactors may be first
		s, _ := firstCompaction(t, Options{}, false)
		if s == nil {
			continue
		}
		for i := range uint64(45) {
			put(t, s, s.Live().Published()+1, "kv:hot", string(randomBytes(i, 1_000_000)))
		}
		time.Sleep(15 * time.Second) // Badger merges tables that are 10 s old
		merged := func(t badger.TableInfo) bool {
			return t.OnDiskSize > 3*minMemTableSize
		}
		if hasTable(s.Live(), merged) {
			t.Error("tables were merged")
		}
		return
	}
	t.Fatal("the compactor that merges was always first")
}

// firstCompaction returns an engine whose first compaction, which has kv:key, is blocked
// until stop is called; nil if the compactor ran it that merges tables of level zero.
func firstCompaction(t *testing.T, o Options, low bool) (*Store, func()) {
	t.Helper()
	hold := holdCompaction{hclog.NewNullLogger(), new(atomic.Bool), make(chan string, 1), make(chan struct{})}
	o.Dir = t.TempDir()
	o.Badger.NoBlobs = true
	s, err := start(o, hold)
	if err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() { close(hold.goOn) })
	t.Cleanup(func() {
		stop()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if low {
		put(t, s, 1, "sys:cluster", "id")
		replaceByItself(t, s)
	}
	put(t, s, 2, "kv:key", "value")
	for index := uint64(2); ; {
		index = fillMemtable(t, s, index)
		select {
		case line := <-hold.first:
			if strings.Contains(line, "[0] LOG") {
				stop()
				return nil, nil
			}
			return s, stop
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

// fillMemtable writes 9 MB, without blobs.
func fillMemtable(t *testing.T, s *Store, index uint64) uint64 {
	t.Helper()
	for range 9 {
		index++
		value := string(randomBytes(index, 4000))
		var pairs []string
		for i := range 250 {
			pairs = append(pairs, fmt.Sprint("kv:fill", index, "/", i), value)
		}
		put(t, s, index, pairs...)
	}
	return index
}

func hasTable(d *Dir, is func(badger.TableInfo) bool) bool {
	return slices.ContainsFunc(d.bdb.Tables(), is)
}

// Badger's discard version is withdrawn even while the GC watermark cannot be written.
func TestTheWatermarkIsTakenBackWhenItCannotBeWritten(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s, err := start(Options{Dir: t.TempDir(), Badger: BadgerOptions{MemTableSize: minMemTableSize}},
		hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	put(t, s, 1, "sys:cluster", "id")
	put(t, s, 2, "kv:a", "value")
	replaceByItself(t, s)
	d := s.Live()
	index := s.Live().Published()
	testkit.Until(t, "a discard version", func() bool {
		index = fillMemtable(t, s, index)
		if err := s.Live().MakeDurable(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		s.Live().AdvanceWatermark(index)
		return d.discardVersion > 0
	})
	testkit.Eventually(t, "a moment without a write of the state", func() error {
		return os.Mkdir(filepath.Join(d.path, "state.json.tmp"), 0o700)
	})
	index = fillMemtable(t, s, index)
	if err := s.Live().MakeDurable(t.Context(), index); err == nil {
		t.Fatal("the state was written")
	}
	d.durable.Store(index)
	d.compactions.CheckOrder([]badger.TableInfo{{ID: 1, MaxVersion: 2}, {ID: 2, MaxVersion: 1}}) // in the wrong order
	s.Live().AdvanceWatermark(index)
	if d.savedWatermark == d.watermark.Load() {
		t.Fatal("the watermark was written")
	}
	if d.discardVersion > 0 {
		t.Errorf("Badger may drop what is below %d", d.discardVersion)
	}
	if err := os.Remove(filepath.Join(d.path, "state.json.tmp")); err != nil {
		t.Fatal(err)
	}
}
