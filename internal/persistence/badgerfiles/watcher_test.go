package badgerfiles

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// step is a line of a compaction, with the number of tables on level zero when Badger logged it.
type step struct {
	format    string
	levelZero int
}

// flattenable is a real Badger with a Watcher and two tables on level zero. Only Flatten compacts
// it. It is also the Watcher's logger, and records the lines of compactions.
type flattenable struct {
	badger.Logger
	db  *badger.DB
	dir string

	mu     sync.Mutex
	steps  []step
	args   map[string][]any // of the last line with each format
	damage []error
}

func openFlattenable(t *testing.T) *flattenable {
	t.Helper()
	f := &flattenable{Logger: Logger{hclog.NewNullLogger()}, dir: t.TempDir(), args: map[string][]any{}}
	o := badger.DefaultOptions(f.dir).WithMemTableSize(8 << 20).WithValueLogFileSize(1 << 20).
		WithNumCompactors(0).WithNumLevelZeroTables(1).WithLogger(nil)
	for range 2 { // Close writes the memtable to a table
		db, err := badger.Open(o)
		require.NoError(t, err)
		require.NoError(t, db.Update(func(txn *badger.Txn) error { return txn.Set([]byte("key"), []byte("value")) }))
		require.NoError(t, db.Close())
	}
	compactions := NewCompactions(f.dir, func(err error) { f.damage = append(f.damage, err) })
	require.NoError(t, compactions.Open())
	t.Cleanup(compactions.Close)
	guard := NewGuard(f.dir, nil, func(err error) { t.Error(err) })
	var err error
	f.db, err = badger.Open(o.WithLogger(Watcher{
		Logger:      f,
		Compactions: compactions,
		Throttle:    NewThrottle(new(atomic.Uint64), nil, 1),
		Guard:       guard,
	}))
	require.NoError(t, err)
	require.NoError(t, guard.Opened(f.db))
	t.Cleanup(func() { require.NoError(t, f.db.Close()) })
	return f
}

func (f *flattenable) Debugf(format string, args ...any)   { f.record(format, args) }
func (f *flattenable) Warningf(format string, args ...any) { f.record(format, args) }

func (f *flattenable) record(format string, args []any) {
	switch format {
	case lineTable, lineRead, lineDone, lineFailed:
		f.mu.Lock()
		defer f.mu.Unlock()
		f.steps = append(f.steps, step{format, f.db.Levels()[0].NumTables})
		f.args[format] = args
	}
}

func TestBadgerLogsTheStepsOfACompaction(t *testing.T) {
	f := openFlattenable(t)
	require.NoError(t, f.db.Flatten(1))
	require.Equal(t, []step{{lineTable, 2}, {lineRead, 2}, {lineDone, 0}}, f.steps)
	require.Equal(t, flattener, f.args[lineTable][0])
	require.IsType(t, uint64(0), f.args[lineTable][1])
	require.NotZero(t, f.args[lineTable][1])
	require.IsType(t, time.Duration(0), f.args[lineTable][3])
	require.Equal(t, flattener, f.args[lineDone][0])
	require.Empty(t, f.damage)
}

// The tables that a failed compaction has begun must not count for the next one.
func TestBadgerLogsAFailedCompaction(t *testing.T) {
	f := openFlattenable(t)
	require.NoError(t, os.Rename(f.dir, f.dir+".moved")) // Badger cannot sync the directory
	require.Error(t, f.db.Flatten(1))
	require.NoError(t, os.Rename(f.dir+".moved", f.dir))
	require.Equal(t, []step{{lineTable, 2}, {lineRead, 2}, {lineFailed, 2}}, f.steps)
	require.Equal(t, flattener, f.args[lineFailed][0])

	require.NoError(t, f.db.Flatten(1))
	require.Empty(t, f.damage)
}

func TestATableThatBadgerCannotCreateIsDamage(t *testing.T) {
	f := openFlattenable(t)
	require.NoError(t, os.Mkdir(table.NewFilename(3, f.dir), 0o700))
	require.NoError(t, f.db.Flatten(1))
	require.Empty(t, f.db.Tables())
	require.Len(t, f.damage, 1)
	require.ErrorIs(t, f.damage[0], ErrCorrupt)
}
