package mvcc

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// Badger leaves out a table that a compaction cannot create, without an error, and
// removes its sources. The engine is then marked corrupt, at once and for later starts.
func TestALostTableIsNoticed(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	told := make(damageLog, 1)
	dir := t.TempDir()
	db, index := overwrittenDB(t, Options{Dir: dir, History: noHistoryAtAll, Damaged: told.note}, 10000, 2, 1000)
	eng := db.engine.Load()
	obstacle := filepath.Join(dir, "obstacle")
	require.NoError(t, os.WriteFile(obstacle, []byte("in the way"), 0o600))
	var newest uint64
	for _, tab := range eng.Badger().Tables() {
		newest = max(newest, tab.ID)
	}
	for id := newest + 2; id < newest+60; id += 2 { // a name that is taken simulates a file that cannot be created
		// A compaction may have created the table meanwhile, so the file must not be overwritten.
		if err := os.Link(obstacle, table.NewFilename(id, eng.path())); err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
	}
	if m, err := db.Compact(t.Context()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("compacted, from %+v to %+v: %v", m.Before, m.After, err)
	}
	if _, n, err := db.Digest(t.Context(), index); !errors.Is(err, ErrCorrupt) {
		t.Errorf("%d of 10000 records are shown: %v", n, err)
	}
	told.wait(t)
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Options{Dir: dir, Badger: small}, hclog.NewNullLogger()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("opened again: %v", err)
	}
}
