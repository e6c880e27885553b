package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The deletions that force a flush do not make a table of the size of a memtable.
func TestAForcedFlushWritesASmallTable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
		put(t, s, 1, "kv:a", "v")
		d := s.Live()
		flushed, err := d.rewriteTables(t.Context(), 1)
		require.NoError(t, err)
		require.True(t, flushed)
		_, versions := d.stored()
		require.Less(t, versions, int64(2*rewriteBatch))
	})
}

// The deletions that a compaction writes have an old version. If MakeDurable recorded as durable
// those written after its fsync, their absence after a power cut would count as damage.
func TestCompactionWritesNothingWhileTheStateIsMadeDurable(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	put(t, s, 1, "kv:a", "v")
	d := s.Live()
	log := func() int64 {
		st, err := d.logs.DurableOffsets(1)
		if err != nil || len(st.Logs) != 1 {
			t.Fatalf("offsets %v, %v", st.Logs, err)
		}
		return st.Logs[badgerfiles.LogName(1)]
	}
	d.tombstoneMu.Lock() // as MakeDurable does
	synced, done := log(), make(chan error, 1)
	go func() {
		w := tableRewriter{dir: d, watermark: 1, firstKeys: d.firstKeys()}
		done <- w.write(t.Context(), 10, nil)
	}()
	time.Sleep(20 * time.Millisecond) // a write that does not wait happens now
	if marked := log(); marked != synced {
		t.Errorf("%d bytes were synced, %d are marked", synced, marked)
	}
	d.tombstoneMu.Unlock()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if log() <= synced {
		t.Error("the deletions are not counted to what is durable: the test shows nothing")
	}
}

// A memtable that is nearly empty is flushed as well.
func TestCompactFlushesAYoungMemtable(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := openTest(t, Options{Dir: t.TempDir(), Badger: BadgerOptions{MemTableSize: minMemTableSize}})
	for i := range uint64(20) {
		put(t, s, i+1, "kv:a", fmt.Sprint(i))
	}
	if err := s.Live().MakeDurable(t.Context(), 20); err != nil {
		t.Fatal(err)
	}
	s.Live().AdvanceWatermark(20)
	before := s.Live().Watermark()
	if err := s.Live().Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	logs, err := badgerfiles.LogFiles(s.Live().path)
	if err != nil {
		t.Fatal(err)
	}
	if _, there := logs[1]; there || before == 0 {
		t.Errorf("the first memtable's log is still there among %v; watermark %d", logs, before)
	}
}

// TestTablesAreVerifiedWhileTheyGo: compactions truncate and remove tables
// while they are verified.
func TestTablesAreVerifiedWhileTheyGo(t *testing.T) {
	testkit.Long(t)
	// Serial, because its loops are busy for as long as the writes take.
	s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := badgerfiles.VerifyTables(t.Context(), s.Live().path, nil, true, nil); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := uint64(1); i <= testkit.Size[uint64](800, 2000); i++ {
		put(t, s, i, fmt.Sprintf("kv:%d", i%50), string(randomBytes(i, 30_000)))
		if i%200 == 0 {
			if err := errors.Join(s.Live().MakeDurable(context.Background(), i), s.Live().bdb.Flatten(1)); err != nil {
				t.Error(err)
			}
			s.Live().AdvanceWatermark(i)
		}
	}
	close(stop)
	wg.Wait()
}

// A compaction derives the keys of its own deletions from the first key of each table.
func TestACompactionLeavesNoNameOfADeletedKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const name = "kv:a-secret-name"
		s := openTest(t, Options{Dir: t.TempDir(), Badger: small})
		d := s.Live()
		compact := func(index uint64) {
			require.NoError(t, d.MakeDurable(t.Context(), index))
			d.AdvanceWatermark(index)
			require.NoError(t, d.Compact(t.Context()))
		}
		put(t, s, 1, name, "v", "kv:b", "v")
		compact(1)
		require.NoError(t, d.writeDeletions([][]byte{[]byte(name)}, 2))
		put(t, s, 2, "kv:b", "w")
		compact(2)
		time.Sleep(time.Second) // files are removed in the background
		files, err := filepath.Glob(filepath.Join(d.path, "*.*"))
		require.NoError(t, err)
		for _, path := range files {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			require.False(t, bytes.Contains(content, []byte(name)), path)
		}
	})
}
