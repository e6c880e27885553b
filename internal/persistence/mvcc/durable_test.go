package mvcc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMakeDurable(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	for i := uint64(1); i <= 50; i++ {
		put(t, db, i, "kv:a", "1")
	}
	ctx, cancel := context.WithCancel(context.Background())
	for _, step := range []struct{ index, want uint64 }{{30, 30}, {20, 30}, {30, 30}, {50, 50}} {
		if err := db.MakeDurable(ctx, step.index); err != nil || db.DurableIndex() != step.want {
			t.Fatal(err, db.DurableIndex())
		}
	}
	if err := db.MakeDurable(ctx, 51); !errors.Is(err, ErrFutureIndex) {
		t.Fatal(err)
	}
	put(t, db, 51, "kv:a", "1")
	cancel()
	if err := db.MakeDurable(ctx, 51); !errors.Is(err, context.Canceled) || db.DurableIndex() != 50 {
		t.Fatal(err, db.DurableIndex())
	}
}

// TestMakeDurableWhileFilesComeAndGo: flushes and compactions create and remove
// files all the time, which is no error.
func TestMakeDurableWhileFilesComeAndGo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			index := db.Published()
			if err := db.MakeDurable(context.Background(), index); err != nil {
				t.Error(err)
			}
			db.AdvanceFloor(index)
		}
	})
	for i := uint64(1); i <= testkit.Size[uint64](450, 1500); i++ {
		put(t, db, i, fmt.Sprintf("kv:%d", i%50), string(make([]byte, 60_000)))
	}
	awaitTable(t, db)
	close(stop)
	wg.Wait()
	u, err := db.Usage()
	if err != nil || u.SST == 0 || u.Mem == 0 || u.Total() != u.SST+u.Mem+u.VLog+u.History {
		t.Fatal(u, err)
	}
}

// TestLogsAreAllocatedAhead: the active log and the next one have their blocks
// before Badger uses them.
func TestLogsAreAllocatedAhead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openTest(t, Options{Dir: dir, Badger: small})
	for i := uint64(1); i <= testkit.Size[uint64](300, 700); i++ {
		put(t, db, i, fmt.Sprintf("kv:%d", i%50), string(make([]byte, 60_000)))
		if i%50 != 0 {
			continue
		}
		engine := filepath.Join(dir, EngineDir, "1")
		logs, err := badgerfiles.LogFiles(engine)
		if err != nil {
			t.Fatal(err)
		}
		newest := uint64(0)
		for id, size := range logs {
			if size > 0 {
				newest = max(newest, id)
			}
		}
		for id := newest; id <= newest+1; id++ {
			info, err := os.Stat(filepath.Join(engine, badgerfiles.LogName(id)))
			if errors.Is(err, os.ErrNotExist) && id == newest {
				continue // flushed meanwhile
			}
			// The janitor may be creating the one after the newest; then the newest
			// was the one allocated ahead.
			if err != nil && db.space.budget > 0 && id == newest {
				t.Fatal(err)
			}
			if err == nil && filesys.FileUsage(info) < logBytes(small.withDefaults()) {
				if id == newest {
					t.Fatalf("log %d has %d bytes on disk", id, filesys.FileUsage(info))
				}
				testkit.Until(t, "the blocks of the next log", func() bool {
					info, err := os.Stat(filepath.Join(engine, badgerfiles.LogName(id)))
					return err == nil && filesys.FileUsage(info) >= logBytes(small.withDefaults())
				})
			}
		}
	}
}

// TestTablesAreVerifiedWhileTheyGo: compactions truncate and remove tables
// while they are verified.
func TestTablesAreVerifiedWhileTheyGo(t *testing.T) {
	testkit.Long(t)
	// Serial, because its loops are busy for as long as the writes take.
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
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
				if err := badgerfiles.VerifyTables(t.Context(), db.engine.Load().dir, nil, true, nil); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := uint64(1); i <= testkit.Size[uint64](800, 2000); i++ {
		put(t, db, i, fmt.Sprintf("kv:%d", i%50), string(randomBytes(i, 30_000)))
		if i%200 == 0 {
			if err := errors.Join(db.MakeDurable(context.Background(), i), db.engine.Load().bdb.Flatten(1)); err != nil {
				t.Error(err)
			}
			db.AdvanceFloor(i)
		}
	}
	close(stop)
	wg.Wait()
}
