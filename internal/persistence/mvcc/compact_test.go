package mvcc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// overwrittenDB has keys that were written rounds times, each time all of them, in
// entries of 50, with a durable snapshot at the end.
func overwrittenDB(t *testing.T, o Options, keys, rounds, size int) (*DB, uint64) {
	t.Helper()
	o.Badger = small
	db := openTest(t, o)
	db.store.SetCounts(0, store.Counts{})
	index := uint64(0)
	for r := range rounds {
		for k := 0; k < keys; k += 50 {
			index++
			var pairs []string
			for j := k; j < k+50; j++ {
				pairs = append(pairs, fmt.Sprintf("kv:%06d", j), string(randomBytes(uint64(r*keys+j), size)))
			}
			put(t, db, index, pairs...)
		}
	}
	// The tests measure the tables before Compact, so the tables must be at rest.
	eng := db.engine.Load()
	testkit.Until(t, "the flush of full memtables", func() bool {
		if o.InMemory {
			_, versions := eng.stored()
			return (keys*rounds-int(versions))*size < int(small.MemTableSize)*9/10
		}
		logs, err := badgerfiles.LogFiles(eng.Badger().Opts().Dir)
		require.NoError(t, err)
		maps.DeleteFunc(logs, func(_ uint64, length int64) bool { return length == 0 })
		return len(logs) == 1
	})
	if err := eng.Badger().Flatten(1); err != nil {
		t.Fatal(err)
	}
	if err := db.MakeDurable(context.Background(), index); err != nil {
		t.Fatal(err)
	}
	db.AdvanceWatermark(index)
	return db, index
}

var noHistoryAtAll = History{NoWatermarkDelay: true, Limits: history.Limits{Off: true}}

// A compaction continues when its caller stops waiting, even if it has only just begun.
func TestCompactGoesOnByItself(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	keys := testkit.Size[int64](3000, 10000)
	db, index := overwrittenDB(t, Options{Dir: t.TempDir(), History: noHistoryAtAll}, int(keys), 6, 1000)
	before := mustDigest(t, db, index)
	if _, versions := db.engine.Load().stored(); versions < keys*3/2 {
		t.Fatalf("%d versions: there is nothing to compact", versions)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := db.Compact(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	testkit.Until(t, "the end of the compaction", func() bool {
		_, versions := db.engine.Load().stored()
		return !db.Maintaining() && versions <= keys+200
	})
	if mustDigest(t, db, index) != before {
		t.Fatal("the state is another one")
	}
}

// A compaction keeps what exists, byte for byte.
func TestCompactLeavesWhatIsAlive(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const size = 1000
	keys := testkit.Size[int64](3000, 10000)
	for name, o := range map[string]Options{"on disk": {Dir: t.TempDir()}, "in memory": {InMemory: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o.History = noDelay
			db, index := overwrittenDB(t, o, int(keys), 6, size)
			before := mustDigest(t, db, index)
			m, err := db.Compact(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			if mustDigest(t, db, index) != before {
				t.Fatal("the state is another one")
			}
			// One version of each key, and the last entry's again.
			if _, versions := db.engine.Load().stored(); versions < keys || versions > keys+200 {
				t.Errorf("%d versions in the tables, of %d keys", versions, keys)
			}
			if live := keys * (size + 9); !o.InMemory && (m.After.SST > live*11/10 || m.Before.SST < m.After.SST*3/2) {
				t.Errorf("%d bytes before and %d after, alive are %d", m.Before.SST, m.After.SST, live)
			}
			changes, _, err := changesPage(context.Background(), db, allKeys, index-1, index, 1000)
			if err != nil || len(changes) != 50 {
				t.Errorf("%d changes, %v", len(changes), err)
			}
		})
	}
}

// The flush of Compact can start a compaction in the background before the discard version is
// raised. With one table on level zero it does so in some rounds: Badger's timer has a random
// phase.
func TestCompactAfterACompactionInTheBackground(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	eager := small
	eager.NumLevelZeroTables = 1
	for round := range testkit.Size(2, 16) {
		bubble.Run(t, fmt.Sprint(round), func(t *testing.T) {
			db := openTest(t, Options{Dir: t.TempDir(), History: noHistoryAtAll, Badger: eager})
			time.Sleep(time.Second) // until Badger's compactors run
			const writes = 500
			for index := uint64(1); index <= 2*writes; index++ {
				put(t, db, index, "kv:a", "v", "kv:z", "v")
				if index%writes != 0 {
					continue
				}
				require.NoError(t, db.MakeDurable(t.Context(), index))
				db.AdvanceWatermark(index)
				_, err := db.Compact(t.Context())
				require.NoError(t, err)
				_, versions := db.engine.Load().stored()
				require.Less(t, versions, int64(writes/2))
			}
		})
	}
}

// What was deleted is removed from the disk, and does not exist again.
func TestCompactForgetsWhatWasDeleted(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	db, index := overwrittenDB(t, Options{Dir: dir, History: noHistoryAtAll}, 5000, 2, 1000)
	if _, err := db.Compact(context.Background()); err != nil {
		t.Fatal(err)
	}
	for k := 0; k < 5000; k += 50 {
		index++
		var pairs []string
		for j := k; j < k+50; j++ {
			pairs = append(pairs, fmt.Sprintf("kv:%06d", j), "")
		}
		put(t, db, index, pairs...)
	}
	if err := db.MakeDurable(context.Background(), index); err != nil {
		t.Fatal(err)
	}
	db.AdvanceWatermark(index)
	m, err := db.Compact(context.Background())
	if err != nil || m.After.SST > 64<<10 {
		t.Fatalf("%d bytes are left, %v", m.After.SST, err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	again := openTest(t, Options{Dir: dir, Badger: small})
	v, err := again.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if n, err := v.CountAt(); err != nil || n.Keys != 0 {
		t.Errorf("%d keys are back, %v", n.Keys, err)
	}
}

// Compactions during writes, deletions and reads of the past change nothing that
// readers see.
func TestCompactBesideEverything(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	m := newMachine(t, 11, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
	defer m.close()
	done := make(chan error, 1)
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				done <- nil
				return
			default:
			}
			if _, err := m.db.Compact(context.Background()); err != nil {
				done <- err
				return
			}
		}
	}()
	for range testkit.Size(8, 40) {
		m.grow(50, 500)
		index := m.db.Published()
		if err := m.db.MakeDurable(context.Background(), index); err != nil {
			t.Fatal(err)
		}
		m.db.AdvanceWatermark(index - min(index, 200))
		if mustDigest(t, m.db, index) != m.model.digest(index) {
			t.Fatalf("at %d the state is not the model's", index)
		}
		if past := m.db.Watermark(); past > 0 && mustDigest(t, m.db, past) != m.model.digest(past) {
			t.Fatalf("at %d, the watermark, the state is not the model's", past)
		}
		m.checkReads(m.indexFrom(0))
	}
	close(stop)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestOneCompactionAtATime(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	db.compactor.running.Store(true)
	if _, err := db.Compact(context.Background()); !errors.Is(err, ErrMaintaining) {
		t.Errorf("%v", err)
	}
	if _, err := db.CollectGarbage(context.Background()); !errors.Is(err, ErrMaintaining) {
		t.Errorf("%v", err)
	}
	db.compactor.running.Store(false)
	if _, err := db.CollectGarbage(context.Background()); err != nil {
		t.Errorf("%v", err)
	}
}

// The schedule compacts a quiet engine that is mostly garbage, once.
func TestScheduledCompaction(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	db, _ := overwrittenDB(t, Options{Dir: t.TempDir(), History: noHistoryAtAll}, 10000, testkit.Size(5, 12), 1000)
	eng := db.engine.Load()
	db.written.quietFor.Store(0) // on a busy machine the last write may be older than quietTime
	if db.compactor.isDue(eng) {
		t.Fatal("it is not quiet yet")
	}
	testkit.Until(t, "a janitor that has seen the last write", func() bool {
		return db.written.isQuietFor(janitorEvery)
	})
	db.written.quietFor.Store(int64(quietTime))
	stored, versions := eng.stored()
	worth := db.compactor.isDue(eng)
	garbage := stored / max(versions, 1) * (versions - 10000)
	if worth != (garbage > 32<<20 && versions > 12500) {
		t.Fatalf("worth it: %v, with %d versions and %d bytes of garbage", worth, versions, garbage)
	}
	db.compactor.maintainOnce(context.Background())
	if _, err := db.Compact(context.Background()); err != nil {
		t.Fatal(err)
	}
	if db.compactor.isDue(eng) {
		t.Fatal("it was just compacted")
	}
}
