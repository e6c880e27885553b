package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
)

const (
	retainedSuffix = ".held" // of the second name of a log
	logHeaderLen   = 20
)

// killedEngine returns a copy of an engine in use, as a kill would leave it: tables, one or
// more logs whose entries up to durable must exist, and some entries after them.
func killedEngine(t *testing.T, key []byte) (dir string, durable uint64) {
	t.Helper()
	live := t.TempDir()
	quiet := small // no compaction while the files are copied
	quiet.NumLevelZeroTables = 20
	s := openTest(t, Options{Dir: live, Badger: quiet, EncryptionKey: key})
	for durable = 1; durable <= testkit.Size[uint64](160, 300); durable++ {
		put(t, s, durable, fmt.Sprintf("kv:%d", durable%70), string(randomBytes(durable, 60_000)))
	}
	durable--
	testkit.Until(t, "the flush of full memtables", func() bool { return len(logNames(t, live)) == 1 })
	if err := s.Live().MakeDurable(context.Background(), durable); err != nil {
		t.Fatal(err)
	}
	put(t, s, durable+1, "kv:after", "1")
	dir = t.TempDir()
	copyEngine(t, live, dir)
	return dir, durable
}

func logNames(t *testing.T, dir string) []string {
	t.Helper()
	logs, err := badgerfiles.LogFiles(filepath.Join(dir, EngineDir, "1"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for id, size := range logs {
		if size > 0 {
			names = append(names, badgerfiles.LogName(id))
		}
	}
	slices.Sort(names)
	return names
}

// A log that something else removed is damage, whether or not others were removed with
// it; a flushed one is not.
func TestALostLogIsFound(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, key := range [][]byte{nil, randomBytes(1, 32)} {
		dir, durable := killedEngine(t, key)
		names := logNames(t, dir)
		st, _, err := readState(filepath.Join(dir, EngineDir, "1"))
		if err != nil || !st.Retained || len(names) == 0 {
			t.Fatal(err, st, names)
		}
		lost := func(what string, remove ...string) {
			t.Helper()
			copied := t.TempDir()
			copyEngine(t, dir, copied)
			for _, name := range remove {
				removeFile(t, filepath.Join(copied, EngineDir, "1"), name)
			}
			for range 2 { // the second time is the same
				s, err := start(Options{Dir: copied, Badger: small, EncryptionKey: key, VerifyInBackground: true}, nil)
				if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), filepath.Join(copied, EngineDir)) {
					if err == nil {
						closeStore(t, s)
					}
					t.Errorf("%s: %v, want ErrCorrupt with the path", what, err)
				}
			}
		}
		marked := false
		for _, name := range names {
			lost(name+" lost", name)
			if st.Logs[name] > logHeaderLen {
				marked = true
				lost(name+" and its second name lost", name, name+retainedSuffix)
			}
		}
		if !marked {
			t.Error("no log held what was durable: the test proves nothing")
		}
		s := openTest(t, Options{Dir: dir, Badger: small, EncryptionKey: key})
		if got := s.Live().MaxVersion(); got != durable+1 {
			t.Errorf("the whole engine has entries up to %d, want %d", got, durable+1)
		}
	}
}

// After a clean stop the names of logs are used again. The new logs are not compared
// with the durable offsets of the old ones.
func TestALogsNameIsUsedAgain(t *testing.T) {
	t.Parallel()
	dir, killed := t.TempDir(), t.TempDir()
	s := openTest(t, Options{Dir: dir, Badger: small})
	for i := uint64(1); i <= 40; i++ {
		put(t, s, i, fmt.Sprintf("kv:%d", i), string(randomBytes(i, 10_000)))
	}
	if err := s.Live().MakeDurable(context.Background(), 40); err != nil {
		t.Fatal(err)
	}
	before := logNames(t, dir)
	closeStore(t, s)
	if left := logNames(t, dir); len(left) > 0 {
		t.Fatal("a clean stop left logs: ", left)
	}
	s = openTest(t, Options{Dir: dir, Badger: small})
	s.Live().Publish(40)
	put(t, s, 41, "kv:41", "1")
	if again := logNames(t, dir); !slices.Equal(before, again) {
		t.Fatalf("logs %v, before %v: the test proves nothing", again, before)
	}
	copyEngine(t, dir, killed)
	again := openTest(t, Options{Dir: killed, Badger: small})
	if again.Live().MaxVersion() != 41 || again.Live().DurableIndex() != 40 {
		t.Fatal(again.Live().MaxVersion(), again.Live().DurableIndex())
	}
	// From there on durable records are checked as before.
	if err := s.Live().MakeDurable(context.Background(), 41); err != nil {
		t.Fatal(err)
	}
	killed = t.TempDir()
	copyEngine(t, dir, killed)
	st, _, err := readState(filepath.Join(killed, EngineDir, "1"))
	if err != nil || len(st.Logs) != 1 || st.Logs[before[0]] < logHeaderLen+20 {
		t.Fatal(st, err)
	}
	if again := openTest(t, Options{Dir: killed, Badger: small}); again.Live().DurableIndex() != 41 {
		t.Fatal(again.Live().DurableIndex())
	}
}

// A kill at any moment while a log is removed is no damage: flushed, truncated, removed,
// its durable offset removed, its second name removed. Some file systems have no second names.
func TestTheEndOfALogIsNoDamage(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const log = "00004.mem"
	for name, c := range map[string]struct {
		files  map[string]string
		marked bool
		held   bool
	}{
		"cut to nothing":                  {map[string]string{log: "", log + retainedSuffix: ""}, true, true},
		"removed":                         {map[string]string{log + retainedSuffix: ""}, true, true},
		"its offset forgotten":            {map[string]string{log + retainedSuffix: ""}, false, true},
		"its second name removed":         {nil, false, true},
		"allocated ahead":                 {map[string]string{log: "", log + retainedSuffix: ""}, false, true},
		"allocated ahead, no second name": {map[string]string{log: ""}, false, true},
		"without hard links":              {nil, true, false},
		"without hard links, cut":         {map[string]string{log: ""}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir, sum := closedEngine(t, 50)
			engine := filepath.Join(dir, EngineDir, "1")
			st := state{Durable: 50, LogState: badgerfiles.LogState{Retained: c.held}}
			if c.marked {
				st.Logs = map[string]int64{log: 1000}
			}
			if err := st.write(engine); err != nil {
				t.Fatal(err)
			}
			for file, text := range c.files {
				writeText(t, engine, file, text)
			}
			for range 2 {
				s, err := start(Options{Dir: dir, Badger: small}, nil)
				if err != nil {
					t.Fatal(err)
				}
				if mustDigest(t, s, 50) != sum {
					t.Error("another state")
				}
				closeStore(t, s)
			}
			held, err := badgerfiles.RetainedLogs(engine)
			if err != nil || (len(held) > 0 && slices.Contains(slices.Collect(maps.Keys(held)), log)) {
				t.Error("left behind: ", held, err)
			}
		})
	}
}

// Second names are removed with their logs, even while the engine is in use.
func TestSecondNamesGo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	for i := uint64(1); i <= testkit.Size[uint64](700, 1500); i++ {
		put(t, s, i, fmt.Sprintf("kv:%d", i%50), string(make([]byte, 60_000)))
		if i%100 == 0 {
			if err := s.Live().MakeDurable(context.Background(), i); err != nil {
				t.Fatal(err)
			}
		}
	}
	testkit.Until(t, "the end of the flushes", func() bool {
		// A second name stays while its log has a durable offset, and only a new index replaces
		// the durable offsets.
		put(t, s, s.Live().Published()+1, "kv:last", "")
		if err := s.Live().MakeDurable(context.Background(), s.Live().Published()); err != nil {
			t.Fatal(err)
		}
		s.reserveAhead()
		held, err := badgerfiles.RetainedLogs(s.Live().path)
		if err != nil {
			t.Fatal(err)
		}
		for name := range held {
			if _, err := os.Stat(filepath.Join(s.Live().path, name)); err != nil {
				return false
			}
		}
		return len(held) <= 4
	})
}

// An iterator kept the logs of two flushed memtables, and a compaction has dropped a value
// of the first and its deletion, of the second. The process ends when Badger has removed the
// second log and not yet the first: the value must not exist again.
func TestAFlushedLogIsNotReplayed(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	live := t.TempDir()
	s, d, ids := twoHeldLogs(t, live)
	second := filepath.Join(d.path, badgerfiles.LogName(ids[1]))
	if err := errors.Join(os.Truncate(second, 0), os.Remove(second)); err != nil { // as Badger does
		t.Fatal(err)
	}
	crash := func(when string) {
		t.Helper()
		o := Options{Dir: t.TempDir(), Badger: BadgerOptions{MemTableSize: minMemTableSize}}
		manifest := func() string {
			b, err := os.ReadFile(filepath.Join(d.path, badger.ManifestFilename))
			if err != nil {
				t.Fatal(err)
			}
			return string(b)
		}
		testkit.Until(t, "a copy between flushes and compactions", func() bool {
			before := manifest()
			copyEngine(t, live, o.Dir)
			return manifest() == before
		})
		closeStore(t, openTest(t, o))
		copied := openTest(t, o) // nor does a second start report the copy as damaged
		index := s.Live().Published()
		copied.Live().Publish(index)
		if mustDigest(t, copied, index) != mustDigest(t, s, index) {
			t.Errorf("%s: another state after the start", when)
		}
	}
	crash("at once")
	put(t, s, s.Live().Published()+1, "kv:again", "value")
	if err := s.Live().MakeDurable(t.Context(), s.Live().Published()); err != nil {
		t.Fatal(err)
	}
	crash("after a write of state.json")
}

// twoHeldLogs creates an engine in dir with two logs, ids, of flushed memtables; the first
// has a value, the second its deletion, and a compaction has dropped both.
func twoHeldLogs(t *testing.T, dir string) (s *Store, d *Dir, ids []uint64) {
	t.Helper()
	o := Options{
		Dir: dir,
		Badger: BadgerOptions{
			MemTableSize:       minMemTableSize,
			NumLevelZeroTables: 3,
			ValueLogFileSize:   smallValueLog,
			NoBlobs:            true,
		},
	}
	index := uint64(0)
	write := func(key, value string) {
		index++
		put(t, s, index, key, value)
	}
	fill := func() { // more than a memtable
		for i := range 9 {
			write(fmt.Sprint("kv:fill", i), string(randomBytes(index, 1_000_000)))
		}
	}
	s = openTest(t, o)
	for range 3 {
		fill()
	}
	closeStore(t, s) // what is left of these logs is a number
	s = openTest(t, o)
	s.Live().Publish(index)
	d = s.Live()
	hold := func() { // an iterator keeps the log of the current memtable
		reader := d.bdb.NewTransactionAt(index, false)
		t.Cleanup(reader.Discard)
		t.Cleanup(reader.NewIterator(badger.IteratorOptions{}).Close)
	}
	write("kv:key", "value")
	hold()
	fill() // the second memtable is the current one
	write("kv:key", "")
	hold()
	d.Pin() // holds the GC watermark
	fill()
	write("kv:more", "value")
	if err := s.Live().MakeDurable(t.Context(), index); err != nil {
		t.Fatal(err)
	}
	s.Live().AdvanceWatermark(index)
	if err := s.Live().Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	fill()
	fill()
	hasVersion := func() bool {
		all := d.bdb.NewTransactionAt(index, false)
		defer all.Discard()
		it := all.NewIterator(badger.IteratorOptions{AllVersions: true, Prefix: []byte("kv:key")})
		defer it.Close()
		it.Rewind()
		return it.Valid()
	}
	// Badger keeps a deletion while a lower level overlaps its table, which depends on the
	// compactions in the background. A later compaction drops it.
	for passes := 0; hasVersion(); passes++ {
		if passes == 5 {
			t.Fatal("no compaction drops the deletion")
		}
		t.Log("compacting again")
		if err := s.Live().Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	logs, err := badgerfiles.LogFiles(d.path)
	if err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(logs, func(_ uint64, size int64) bool { return size == 0 })
	ids = slices.Sorted(maps.Keys(logs))
	if len(ids) < 3 || ids[1] != ids[0]+1 {
		t.Fatalf("logs %v: the reader does not hold two", ids)
	}
	return s, d, ids
}
