package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
)

func entries(from, to uint64, size int) []*raft.Log {
	var out []*raft.Log
	for i := from; i <= to; i++ {
		out = append(out, &raft.Log{Index: i, Term: i, Data: make([]byte, size)})
	}
	return out
}

func held(c *logCache) string {
	var low, high uint64
	for i := uint64(1); i < 40_000; i++ {
		var l raft.Log
		if !c.get(i, &l) {
			continue
		}
		if l.Index != i {
			return fmt.Sprintf("index %d gives %d", i, l.Index)
		}
		if low == 0 {
			low = i
		}
		high = i
	}
	return fmt.Sprintf("%d-%d", low, high)
}

func TestLogCache(t *testing.T) {
	for _, test := range []struct {
		name string
		do   func(c *logCache)
		want string
	}{
		{"empty", func(*logCache) {}, "0-0"},
		{"some", func(c *logCache) { c.add(entries(5, 9, 1)) }, "5-9"},
		{"in two steps", func(c *logCache) { c.add(entries(5, 9, 1)); c.add(entries(10, 12, 1)) }, "5-12"},
		{"after a gap", func(c *logCache) { c.add(entries(5, 9, 1)); c.add(entries(20, 21, 1)) }, "20-21"},
		{"a suffix is cut off and replaced", func(c *logCache) {
			c.add(entries(5, 9, 1))
			c.Truncate(8, 9)
			c.add(entries(8, 8, 1))
		}, "5-8"},
		{"a prefix goes", func(c *logCache) { c.add(entries(5, 9, 1)); c.Truncate(1, 7) }, "8-9"},
		{"all goes", func(c *logCache) { c.add(entries(5, 9, 1)); c.Truncate(1, 100) }, "0-0"},
		{"all goes and it goes on", func(c *logCache) {
			c.add(entries(5, 9, 1))
			c.Truncate(5, 9)
			c.add(entries(10, 10, 1))
		}, "10-10"},
		{
			"more than it holds", func(c *logCache) { c.add(entries(1, cacheEntries+10, 1)) },
			fmt.Sprintf("11-%d", cacheEntries+10),
		},
		{"more bytes than it may", func(c *logCache) { c.add(entries(1, 100, 1<<20)) }, "94-100"},
	} {
		c := newLogCache()
		test.do(c)
		if got := held(c); got != test.want {
			t.Errorf("%s: %s, want %s", test.name, got, test.want)
		}
		c.Truncate(0, 1<<60)
		if c.bytes != 0 {
			t.Errorf("%s: %d bytes left in the books", test.name, c.bytes)
		}
	}
}

func TestVoteIsOneRecord(t *testing.T) {
	log := newLog(t, nil)
	open := func() *Stable {
		record, err := loadVote(log.Dir)
		if err != nil {
			t.Fatal(err)
		}
		return &Stable{record: record, save: log.saveVote}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	vote := func(s *Stable) string {
		term, err := s.GetUint64([]byte(keyLastVoteTerm))
		must(err)
		cand, err := s.Get([]byte(keyLastVoteCand))
		must(err)
		return fmt.Sprintf("%d %s", term, cand)
	}
	s := open()
	if got := vote(s); got != "0 " {
		t.Errorf("a new store: %q", got)
	}
	must(s.SetUint64([]byte(keyLastVoteTerm), 3))
	must(s.Set([]byte(keyLastVoteCand), []byte("a")))
	must(s.SetUint64([]byte(keyLastVoteTerm), 4))
	s = open() // it crashed before the candidate was written
	if got := vote(s); got != "3 a" {
		t.Errorf("after half a vote: %q", got)
	}
	must(s.SetUint64([]byte(keyLastVoteTerm), 4))
	must(s.Set([]byte(keyLastVoteCand), []byte("b")))
	if got := vote(open()); got != "4 b" {
		t.Errorf("after a vote: %q", got)
	}
	if err := open().Set([]byte(keyLastVoteCand), []byte("c")); err == nil {
		t.Error("a candidate without a term was taken")
	}
}

func TestTermNeverGoesBack(t *testing.T) {
	s := &newLog(t, nil).Stable
	for _, step := range []struct {
		term uint64
		ok   bool
	}{{1, true}, {5, true}, {5, true}, {4, false}, {6, true}} {
		if err := s.SetUint64([]byte(keyCurrentTerm), step.term); (err == nil) != step.ok {
			t.Errorf("term %d: %v", step.term, err)
		}
	}
}

func testOptions(t *testing.T) Options {
	t.Helper()
	return Options{
		DataDir:     t.TempDir(),
		SyncWrites:  true,
		SegmentSize: 32 << 20,
		Logger:      hclog.NewNullLogger(),
		Fatal:       func(err error) { panic(err) },
	}
}

// newLog returns an empty log on disk.
func newLog(t *testing.T, fatal func(error)) *Log {
	t.Helper()
	options := testOptions(t)
	if fatal != nil {
		options.Fatal = fatal
	}
	s, err := Open(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// nineEntries returns a log on disk with entries 1 to 9.
func nineEntries(t *testing.T, fatal func(error)) *Log {
	t.Helper()
	s := newLog(t, fatal)
	if err := s.StoreLogs(entries(1, 9, 1)); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAppliedEntriesAreNeverCutOff(t *testing.T) {
	var ended error
	s := nineEntries(t, func(err error) { ended = err })
	s.Applied = func() uint64 { return 7 }
	if err := s.DeleteRange(8, 9); err != nil || ended != nil {
		t.Fatalf("cutting off what was not applied: %v, %v", err, ended)
	}
	if err := s.DeleteRange(7, 7); !errors.Is(err, datadir.ErrDamaged) || ended == nil {
		t.Fatalf("cutting off what was applied: %v, %v", err, ended)
	}
	if s.TermOf(7) != 7 || s.TermOf(8) != 0 {
		t.Fatalf("the log has terms %d and %d at 7 and 8", s.TermOf(7), s.TermOf(8))
	}
	if err := s.DeleteRange(1, 3); err != nil {
		t.Fatalf("cutting off what a snapshot covers: %v", err)
	}
	// The entry at the snapshot's own index stays: a start from a checkpoint needs it.
	for range 2 {
		if first, err := s.FirstIndex(); err != nil || first != 3 {
			t.Fatalf("the log begins at %d (%v), the snapshot ends at 3", first, err)
		}
		if err := s.DeleteRange(3, 3); err != nil {
			t.Fatal(err)
		}
	}
}

// After a truncation with an error the entries may be gone from the disk, but raft still relies on
// them.
func TestALogThatCouldNotBeCutEndsTheNode(t *testing.T) {
	var ended error
	s := nineEntries(t, func(err error) { ended = err })
	next := filepath.Join(s.Dir, fmt.Sprintf("%020d-%016x.wal", 8, 1)) // the next segment of raft-wal
	if err := os.Mkdir(next, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(8, 9); err == nil {
		t.Fatal("there was a directory in the way")
	}
	if ended == nil {
		t.Fatal("the node goes on")
	}
}

// After it has installed a snapshot of the leader, raft removes the whole log; the compaction
// after a snapshot of its own may come in between.
func TestOnlyWhatAnInstalledSnapshotHasIsRemoved(t *testing.T) {
	s := nineEntries(t, func(err error) { t.Error(err) })
	s.Covered = func() uint64 { return 5 }
	s.installed.Store(true)
	for _, to := range []uint64{3, 9} {
		first, err := s.FirstIndex()
		if err == nil {
			err = s.DeleteRange(first, to)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := s.TermOf(5); got != 0 {
		t.Errorf("entry 5 is still there, of term %d", got)
	}
	if got := s.TermOf(6); got != 6 {
		t.Errorf("entry 6 is gone: term %d", got)
	}
}

// A log that ends too early is removed only if a snapshot covers all of it and the missing entries.
func TestALogWithAGapIsKept(t *testing.T) {
	var ended error
	s := nineEntries(t, func(err error) { ended = err })
	s.Covered = func() uint64 { return 11 }
	if err := s.StoreLogs(entries(13, 13, 1)); !errors.Is(err, datadir.ErrDamaged) || ended == nil {
		t.Fatalf("entry 12 is nowhere: %v, %v", err, ended)
	}
	if first, err := s.FirstIndex(); first != 1 || err != nil {
		t.Fatalf("the log begins at %d, %v", first, err)
	}
	ended = nil
	if err := s.StoreLogs(entries(12, 12, 1)); err != nil || ended != nil {
		t.Fatalf("a snapshot has all before it: %v, %v", err, ended)
	}
	if first, err := s.FirstIndex(); first != 12 || err != nil {
		t.Fatalf("the log begins at %d, %v", first, err)
	}
}

// Raft panics if its term cannot be stored, so a lack of files or permissions is waited for.
func TestTheTermWaitsForFiles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		left, failure := 2, syscall.EMFILE
		s := &Stable{logger: hclog.NewNullLogger()}
		s.save = func(voteRecord) error {
			left--
			if left >= 0 {
				return &os.PathError{Op: "open", Path: voteFile, Err: failure}
			}
			return nil
		}
		if err := s.SetUint64([]byte(keyCurrentTerm), 2); err != nil || left >= 0 {
			t.Errorf("%v, %d attempts left", err, left)
		}
		left, failure = 1, syscall.EIO
		if err := s.SetUint64([]byte(keyCurrentTerm), 3); !errors.Is(err, syscall.EIO) {
			t.Errorf("a broken disk: %v", err)
		}
	})
}

// A batch that begins like a truncated one, whose sync had continued, is a new one.
func TestAppendingEndsWithEachBatch(t *testing.T) {
	s := newLog(t, nil)
	leads := true
	s.SetAsyncSync(func([]*raft.Log) bool { return leads })
	store := func(from, to uint64) {
		t.Helper()
		if err := s.StoreLogs(entries(from, to, 1)); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush.All(); err != nil {
			t.Fatal(err)
		}
		if _, appending := s.Appending.Since(); appending {
			t.Errorf("after entries %d to %d it is still appending", from, to)
		}
	}
	store(1, 3) // the first batch of a segment is synced at once
	store(4, 6)
	if !s.Flush.pending {
		t.Error("the sync was not left to go on")
	}
	if err := s.DeleteRange(4, 6); err != nil {
		t.Fatal(err)
	}
	leads = false
	store(4, 5)
}

// A log that begins after a snapshot (as after installing one) and conflicts with the
// leader's from its first entry on.
func TestAppliedEntriesAreNeverCutOffFromTheFirst(t *testing.T) {
	var ended error
	s := newLog(t, func(err error) { ended = err })
	if err := s.StoreLogs(entries(11, 19, 1)); err != nil {
		t.Fatal(err)
	}
	s.Covered = func() uint64 { return 10 }
	s.Applied = func() uint64 { return 15 }
	if err := s.DeleteRange(11, 19); !errors.Is(err, datadir.ErrDamaged) || ended == nil {
		t.Errorf("cutting off what was applied: %v, %v", err, ended)
	}
}

// On a full disk no suffix is removed: raft could not store its replacement.
func TestAFullDiskCutsNothingOff(t *testing.T) {
	s := newLog(t, nil)
	if err := s.StoreLogs(entries(11, 19, 1)); err != nil {
		t.Fatal(err)
	}
	s.Covered = func() uint64 { return 10 }
	s.Applied = func() uint64 { return 10 }
	s.DiskFull = func() bool { return true }
	if err := s.DeleteRange(11, 19); !errors.Is(err, datadir.ErrDiskFull) {
		t.Errorf("cutting a whole log off: %v", err)
	}
	if last, err := s.LastIndex(); err != nil || last != 19 {
		t.Errorf("the last entry is %d, %v", last, err)
	}
}
