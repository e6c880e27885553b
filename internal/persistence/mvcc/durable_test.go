package mvcc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMakeDurable(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs})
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
	db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs, History: noDelay})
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
			db.AdvanceWatermark(index)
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
