package mvcc

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"testing"

	"go.uber.org/goleak"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// Tests that start a process are serial: until its exec a child has the file locks of other tests.
// knownLeaks stay behind when Badger's Open fails. An engine that stays open has others, too.
var knownLeaks = []goleak.Option{
	goleak.IgnoreTopFunction("github.com/dgraph-io/badger/v4.(*DB).monitorCache"),
	goleak.IgnoreTopFunction("github.com/dgraph-io/ristretto/v2/z.(*AllocatorPool).freeupAllocators"),
}

func TestMain(m *testing.M) { testkit.Main(m, knownLeaks...) }

// smallValueLog makes an open engine cheap to copy. Its value log is empty, but has twice this
// size.
const smallValueLog = 1 << 20

// small makes flushes and compactions happen early.
var small = store.BadgerOptions{
	MemTableSize:       8 << 20,
	NumMemtables:       2,
	NumLevelZeroTables: 2,
	BlockCacheSize:     8 << 20,
	ValueLogFileSize:   smallValueLog,
}

// withoutBlobs is small for the tests that fill Badger's logs and tables with large records.
var withoutBlobs = func() store.BadgerOptions {
	o := small
	o.NoBlobs = true
	return o
}()

// openTest opens an engine and closes it at the end of the test.
func openTest(tb testing.TB, o Options) *DB {
	tb.Helper()
	db, err := Open(o, nil)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := db.Close(); err != nil {
			tb.Errorf("closing: %v", err)
		}
	})
	return db
}

// put applies one entry that writes pairs of stored key and value; an empty value
// deletes.
func put(tb testing.TB, db *DB, index uint64, pairs ...string) []history.Change {
	tb.Helper()
	u := db.NewUpdate(index)
	tx := u.At(index)
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] == "" {
			tx.Delete([]byte(pairs[i]))
		} else {
			tx.Set([]byte(pairs[i]), []byte(pairs[i+1]))
		}
	}
	changes, err := u.Commit(index)
	if err != nil {
		tb.Fatal(err)
	}
	return changes
}

func mustDigest(tb testing.TB, db *DB, index uint64) [32]byte {
	tb.Helper()
	sum, _, err := db.Digest(context.Background(), index)
	if err != nil {
		tb.Fatal(err)
	}
	return sum
}

// takeSnapshot streams the state at index into memory.
func takeSnapshot(tb testing.TB, db *DB, index uint64, h snapshot.Header) []byte {
	tb.Helper()
	s, err := db.Snapshot(index)
	if err != nil {
		tb.Fatal(err)
	}
	defer s.Close()
	var buf bytes.Buffer
	if _, err := s.WriteTo(context.Background(), &buf, h); err != nil {
		tb.Fatal(err)
	}
	return buf.Bytes()
}

// memFile is written once and read many times.
type memFile struct{ bytes.Buffer }

func (m *memFile) reader() io.Reader { return bytes.NewReader(m.Bytes()) }

var testSnapshotHeader = snapshot.Header{ClusterID: "test"}

// randomBytes returns bytes that do not compress, the same for the same seed.
func randomBytes(seed uint64, n int) []byte {
	r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)})
	b := make([]byte, n)
	_, _ = r.Read(b)
	return b
}

var allKeys = []byte(keys.KVPrefix)

// changesPage returns the first page of the changes after index after; more reports whether there
// are others up to upTo.
func changesPage(
	ctx context.Context, db *DB, prefix []byte, after, upTo uint64, limit int,
) (changes []history.Change, more bool, err error) {
	changes, complete, err := db.history.Backlog(prefix, false).Next(ctx, after, upTo, limit)
	return changes, complete < min(upTo, db.Published()), err
}

// mustView returns a view that is open until the end of the test.
func (db *DB) mustView(t *testing.T) *View {
	t.Helper()
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	return v
}

// awaitTable waits until a memtable has been flushed.
func awaitTable(t *testing.T, db *DB) {
	t.Helper()
	testkit.Until(t, "a table", func() bool { return len(db.engine.Load().Badger().Tables()) > 0 })
}

// path returns the directory with Badger's files.
func (eng *engineDir) path() string { return eng.Badger().Opts().Dir }

// stored returns how many bytes and versions the tables have, uncompressed.
func (eng *engineDir) stored() (bytes, versions int64) {
	for _, t := range eng.Badger().Tables() {
		bytes += int64(t.UncompressedSize)
		versions += int64(t.KeyCount)
	}
	return bytes, versions
}
