package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// endsAfter is a context that is cancelled after n checks.
type endsAfter struct {
	context.Context
	n atomic.Int64
}

func (c *endsAfter) Err() error {
	if c.n.Add(-1) < 0 {
		return context.Canceled
	}
	return nil
}

// A backup or a snapshot that is cancelled while the tables are verified proves nothing
// about them: the engine must not be marked corrupt.
func TestACancelledCheckIsNoDamage(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs})
	for i := uint64(1); i <= testkit.Size[uint64](35, 120); i++ {
		put(t, db, i, fmt.Sprint("kv:", i), string(randomBytes(i, 300_000)))
	}
	awaitTable(t, db)
	v, err := db.ViewAt(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	cancelled := 0
	for n := range int64(20) {
		ctx := &endsAfter{Context: t.Context()}
		ctx.n.Store(n)
		err := v.VerifyTables(ctx, nil)
		if err != nil && (!errors.Is(err, context.Canceled) || errors.Is(err, ErrCorrupt)) {
			t.Fatalf("asked %d times: %v", n, err)
		}
		if err != nil {
			cancelled++
		}
	}
	if cancelled < 2 {
		t.Errorf("cancelled %d times: the test proves nothing", cancelled)
	}
	s, err := db.Snapshot(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.WriteTo(t.Context(), new(memFile), snapshot.Header{}); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

// Damage in a table that was intact when it was first read: VerifyTables reports it for its prefix.
// VerifyTables for another prefix does not read that part.
func TestDamageWithinAPrefix(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs})
	for i := uint64(1); i <= testkit.Size[uint64](35, 120); i++ {
		put(t, db, i, fmt.Sprintf("kv:%c/%d", 'a'+i%3, i), string(randomBytes(i, 300_000)))
	}
	// This moves all records into tables.
	_, err := db.Replace(t.Context(), bytes.NewReader(takeSnapshot(t, db, db.Published(), snapshot.Header{})))
	if err != nil {
		t.Fatal(err)
	}
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	damageBlock(t, db.engine.Load().path(), []byte("kv:b/"))
	for _, prefix := range []string{"kv:a/", "kv:c/", "kv:none", "svc:"} {
		if err := v.VerifyTables(t.Context(), []byte(prefix)); err != nil {
			t.Fatalf("%s: %v", prefix, err)
		}
	}
	if err := v.VerifyTables(t.Context(), []byte("kv:b/")); !errors.Is(err, ErrCorrupt) {
		t.Fatal("kv:b/: ", err)
	}
	if _, err := db.View(); !errors.Is(err, ErrCorrupt) {
		t.Fatal("the engine is still used: ", err)
	}
}

// A state that is read to its end is complete, or the reader gets an error: Badger's iterator ends
// at an unreadable block as if it were the last.
func TestASnapshotFindsDamage(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs})
	for i := uint64(1); i <= testkit.Size[uint64](35, 120); i++ {
		put(t, db, i, fmt.Sprintf("kv:%03d", i), string(randomBytes(i, 300_000)))
	}
	awaitTable(t, db)
	if _, err := db.Compact(t.Context()); err != nil { // afterwards none starts by itself
		t.Fatal(err)
	}
	s, err := db.Snapshot(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	damageBlock(t, db.engine.Load().path(), []byte("kv:01"))
	if _, err := s.WriteTo(t.Context(), new(memFile), snapshot.Header{}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a snapshot of a damaged table: %v", err)
	}
	if _, err := db.View(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the engine is still used: %v", err)
	}
}

// damageBlock changes a byte of a record whose key has the prefix. Records have 300,000 bytes, so
// each has a block of its own; the last block of a table belongs to every read.
func damageBlock(t *testing.T, dir string, prefix []byte) {
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range tables {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.Index(b, prefix)
		if at < 0 || at > len(b)-2*300_000 { // in the last block, or in the index after it
			continue
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte{b[at+1000] ^ 1}, int64(at)+1000); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("no block with %q", prefix)
}
