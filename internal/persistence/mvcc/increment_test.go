package mvcc

import (
	"bytes"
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
		// All other records are listed, so those of b/1 are deleted by their absence.
		1: {
			"+kv:a", "-kv:b/1", "+kv:b/2", "-kv:b/x/1", "-kv:b/x/2", "+kv:c",
			"+" + string(keys.DueKey(5, []byte("kv:d"))),
		},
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
	for name, c := range map[string]struct {
		since, watermark uint64
		damaged          string
		want             error
	}{
		"an older table":                      {3, 2, "kv:old/", nil},
		"a table with that index":             {2, 2, "kv:old/", ErrCorrupt},
		"below the watermark, unchanged keys": {3, 4, "kv:old/", nil},
		"below the watermark, other records":  {3, 4, "svc:old/", ErrCorrupt},
	} {
		source := openTest(t, Options{InMemory: true, Badger: small})
		var pairs []string
		for i := range uint64(5) {
			pairs = append(pairs, fmt.Sprint(c.damaged, i), string(asKV(randomBytes(i, 300_000))))
		}
		put(t, source, 2, pairs...)
		db := openTest(t, Options{Dir: t.TempDir(), Badger: withoutBlobs, History: noDelay})
		_, err := db.Replace(t.Context(), bytes.NewReader(takeSnapshot(t, source, 2, snapshot.Header{})))
		if err != nil {
			t.Fatal(err)
		}
		put(t, db, 4, "kv:new", string(asKV([]byte("v"))))
		if err := db.MakeDurable(t.Context(), 4); err != nil {
			t.Fatal(err)
		}
		db.AdvanceWatermark(c.watermark)
		damageBlock(t, db.engine.Load().path(), []byte(c.damaged+"3"))
		if _, err := incrementOf(t, db, c.since); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
