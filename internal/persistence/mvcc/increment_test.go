package mvcc

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// incrementOf lists the increment up to the published index: "+key" or, for a deletion, "-key".
func incrementOf(t *testing.T, db *DB, since uint64) (list []string, err error) {
	t.Helper()
	s, err := db.Snapshot(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var file memFile
	if _, err := s.WriteTo(testkit.Context(t), &file, snapshot.Header{Since: since}); err != nil {
		return nil, err
	}
	r, err := snapshot.NewReader(file.reader())
	if err != nil {
		t.Fatal(err)
	}
	for {
		switch rec, err := r.Next(); {
		case errors.Is(err, io.EOF):
			return list, nil
		case err != nil:
			t.Fatal(err)
		case rec.Deleted:
			list = append(list, "-"+string(rec.Key))
		default:
			list = append(list, "+"+string(rec.Key))
		}
	}
}

func deleteRangeAt(t *testing.T, db *DB, index uint64, prefix string) {
	t.Helper()
	u := db.NewUpdate(index)
	if err := u.At(index).DeleteRange([]byte(prefix)); err != nil {
		t.Fatal(err)
	}
	if _, err := u.Commit(index); err != nil {
		t.Fatal(err)
	}
}

func TestAnIncrementDoesNotWaitForTheSweeper(t *testing.T) {
	db := openTest(t, Options{InMemory: true, Badger: small, RangeAfter: 1, withoutSweeper: true})
	locked, err := keys.EncodeRecord(&record.KV{Deadline: 5, Session: "s"})
	if err != nil {
		t.Fatal(err)
	}
	v := string(asKV([]byte("v")))
	due, held := string(keys.DueKey(5, []byte("kv:b/1"))), string(keys.HeldKey("s", []byte("b/1")))
	put(t, db, 1, "kv:b/1", string(locked), due, "-", held, "-", "kv:b/2", v, "kv:b/x/1", v, "kv:b/x/2", v,
		"kv:d", string(locked), string(keys.DueKey(5, []byte("kv:d"))), "-")
	put(t, db, 2, "kv:a", v, "kv:b/3", v)
	deleteRangeAt(t, db, 3, "b/x/")
	deleteRangeAt(t, db, 4, "b/")
	put(t, db, 5, "kv:b/2", v, "kv:c", v)
	for since, want := range map[uint64][]string{
		1: {"+kv:a", "-kv:b/1", "+kv:b/2", "-kv:b/3", "-kv:b/x/1", "-kv:b/x/2", "+kv:c", "-" + due, "-" + held},
		4: {"+kv:b/2", "+kv:c"},
		5: nil,
	} {
		if got, err := incrementOf(t, db, since); err != nil || !slices.Equal(got, want) {
			t.Errorf("since %d: %q, %v; want %q", since, got, err, want)
		}
	}
}

// Damage in a table of index 2 shows whether an increment verifies the table.
func TestAnIncrementVerifiesOnlyTheTablesThatItReads(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	source := openTest(t, Options{InMemory: true, Badger: small})
	var pairs []string
	for i := range uint64(5) {
		pairs = append(pairs, fmt.Sprint("kv:old/", i), string(asKV(randomBytes(i, 300_000))))
	}
	put(t, source, 2, pairs...)
	var file memFile
	file.Write(takeSnapshot(t, source, 2, snapshot.Header{}))
	for name, c := range map[string]struct {
		since   uint64
		deleted string
		want    error
	}{
		"an older table":          {3, "new/", nil},
		"a table with that index": {2, "new/", ErrCorrupt},
		"an unswept prefix":       {3, "old/", ErrCorrupt},
	} {
		db := openTest(t, Options{Dir: t.TempDir(), Badger: small, RangeAfter: 1, withoutSweeper: true})
		if _, err := db.Replace(t.Context(), file.reader()); err != nil {
			t.Fatal(err)
		}
		v := string(asKV([]byte("v")))
		put(t, db, 3, "kv:new/1", v, "kv:new/2", v)
		deleteRangeAt(t, db, 4, c.deleted)
		db.SetCounts(Counts{}) // otherwise the count reads all tables
		damageBlock(t, db.engine.Load().dir, []byte("kv:old/3"))
		if _, err := incrementOf(t, db, c.since); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
