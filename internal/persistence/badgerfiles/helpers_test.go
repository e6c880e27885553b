package badgerfiles

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// watched is a Badger with a Watcher, as the engine opens it.
type watched struct {
	*badger.DB
	Watcher
	published atomic.Uint64
}

func openWatched(t *testing.T) *watched {
	t.Helper()
	dir, w := t.TempDir(), new(watched)
	w.Watcher = Watcher{
		Logger:      Logger{hclog.NewNullLogger()},
		Compactions: NewCompactions(dir, func(err error) { t.Error(err) }),
		Guard:       NewGuard(dir, nil, func(err error) { t.Error(err) }),
		Throttle:    NewThrottle(&w.published, make(chan struct{}), 3),
	}
	if err := w.Compactions.Open(); err != nil {
		t.Fatal(err)
	}
	o := badger.DefaultOptions(dir).WithMemTableSize(8 << 20).WithNumLevelZeroTables(3).WithNumLevelZeroTablesStall(9).
		WithNumCompactors(2).WithValueThreshold(1 << 20).WithValueLogFileSize(1 << 20).WithLogger(w.Watcher)
	bdb, err := badger.OpenManaged(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := bdb.Close(); err != nil {
			t.Error(err)
		}
		w.Compactions.Close()
	})
	w.DB = bdb
	w.Throttle.Opened(bdb)
	if err := w.Compactions.Open(); err != nil {
		t.Fatal(err)
	}
	return w
}

// put writes a key at the next version.
func (w *watched) put(t *testing.T, key string, size int) {
	t.Helper()
	version := w.published.Load() + 1
	value, r := make([]byte, size), rand.NewChaCha8([32]byte(binary.BigEndian.AppendUint64(make([]byte, 24), version)))
	_, _ = r.Read(value)
	txn := w.NewTransactionAt(version, true)
	if err := txn.Set([]byte(key), value); err != nil {
		t.Fatal(err)
	}
	if err := txn.CommitAt(version, nil); err != nil {
		t.Fatal(err)
	}
	w.published.Store(version)
}

// compact writes until a compaction has ended.
func (w *watched) compact(t *testing.T) {
	t.Helper()
	for range 30 { // three memtables start a compaction
		w.put(t, fmt.Sprint("fill", w.published.Load()), 1_000_000)
	}
	testkit.Until(t, "a compaction", func() bool {
		w.put(t, "small", 1)
		return slices.ContainsFunc(w.Tables(), func(table badger.TableInfo) bool { return table.Level > 0 })
	})
}
