package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

// deleteByScan is the reference for DeleteRange: it deletes every key that Scan returns.
func deleteByScan(t *testing.T, tx *Tx, prefix []byte) {
	t.Helper()
	var found [][]byte
	err := tx.Scan(prefix, func(key, _ []byte) error {
		found = append(found, bytes.Clone(key))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range found {
		tx.Delete(key)
	}
}

// Two engines apply the same random entries of few, nested keys; one deletes
// prefixes with deleteByScan.
func TestDeleteRangeIsAScanAndDeletes(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 11))
	one := openTest(t, Options{RangeAfter: 1 << 20, InMemory: true, Badger: small})
	two := openTest(t, Options{InMemory: true, Badger: small})
	name := func() []byte {
		b := []byte("kv:")
		for range rnd.IntN(5) {
			b = append(b, "ab\xff"[rnd.IntN(3)])
		}
		return b
	}
	for index := uint64(1); index < 600; {
		u, v := one.NewUpdate(index), two.NewUpdate(index)
		for range 1 + rnd.IntN(3) {
			x, y := u.At(index), v.At(index)
			for range rnd.IntN(12) {
				key := name()
				switch rnd.IntN(8) {
				case 0, 1, 2:
					if err := x.DeleteRange(key[len("kv:"):]); err != nil {
						t.Fatal(err)
					}
					deleteByScan(t, y, key)
				case 3:
					x.Delete(key)
					y.Delete(key)
				case 4:
					if rnd.IntN(8) == 0 {
						x.Rollback()
						y.Rollback()
					}
				default:
					value := asKV([]byte(fmt.Sprint(rnd.IntN(100))))
					x.Set(key, value)
					y.Set(key, value)
				}
			}
			index++
		}
		got, err := u.Commit(index - 1)
		if err != nil {
			t.Fatal(err)
		}
		want, err := v.Commit(index - 1)
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("up to index %d:\n%v\nwant\n%v", index-1, got, want)
		}
	}
}

// The cost of one entry that deletes the same many keys again and again, with different prefixes,
// must not be their product: all nodes apply it, at each replay.
func TestManyPrefixesOfOneEntryAreCheap(t *testing.T) {
	testkit.Long(t)
	deleteManyPrefixes(t)
}

func BenchmarkManyPrefixesOfOneEntry(b *testing.B) { deleteManyPrefixes(b) }

func deleteManyPrefixes(t testing.TB) {
	t.Helper()
	const names, ops = 20000, 1024
	db := openTest(t, Options{InMemory: true})
	deep := "kv:" + strings.Repeat("d", ops)
	u := db.NewUpdate(1)
	tx := u.At(1)
	for i := range names {
		tx.Set(fmt.Appendf(nil, "%s%05d", deep, i), asKV([]byte("v")))
	}
	if _, err := u.Commit(1); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	u = db.NewUpdate(2)
	tx = u.At(2)
	for i := range ops { // each prefix is wider than the one before
		if err := tx.DeleteRange([]byte(deep[len("kv:") : len(deep)-i])); err != nil {
			t.Fatal(err)
		}
		tx.Set([]byte(deep), asKV([]byte("again")))
	}
	left := 0
	if err := tx.ScanKeys([]byte("kv:"), func([]byte) error { left++; return nil }); err != nil || left != 1 {
		t.Errorf("%d keys are left, want 1: %v", left, err)
	}
	if _, err := u.Commit(2); err != nil {
		t.Fatal(err)
	}
	testkit.AtMost(t, "time of the entry", time.Since(begin), 5*time.Second) // it takes milliseconds
}

// Each folder alone is small enough to be deleted key by key.
func TestThePrefixesOfAnEntryShareItsBudget(t *testing.T) {
	t.Parallel()
	folders, each := testkit.Size(40, keys.MaxOps), defaultRangeAfter/2
	db := openTest(t, Options{Dir: t.TempDir(), withoutSweeper: true})
	folder := func(i int) []byte { return fmt.Appendf(nil, "f/%04d/", i) }
	u := db.NewUpdate(1)
	tx := u.At(1)
	for i := range folders * each {
		tx.Set(fmt.Appendf(keys.KVKey(folder(i/each)), "%d", i), asKV([]byte("v")))
	}
	_, err := u.Commit(1)
	require.NoError(t, err)

	u = db.NewUpdate(2)
	tx = u.At(2)
	for i := range folders - 1 {
		require.NoError(t, tx.DeleteRange(folder(folders-1-i)))
	}
	require.NoError(t, tx.DeleteRange([]byte("empty/")))
	require.LessOrEqual(t, len(u.cells), defaultRangeAfter)
	require.Len(t, tx.ranges, folders-3, "all but the first two, the one that stays, and the empty one")
	_, err = u.Commit(2)
	require.NoError(t, err)

	require.NoError(t, db.Store().Live().MakeDurable(t.Context(), 2))
	hidden := mustDigest(t, db, 2)
	require.NoError(t, db.Store().Sweep())
	require.Equal(t, hidden, mustDigest(t, db, 2))
	require.EqualValues(t, each, db.Counts().Keys)
	deleted := 0
	for backlog, after := db.history.Backlog(allKeys, false), uint64(1); after < 2; {
		page, complete, err := backlog.Next(t.Context(), after, 2, 1)
		require.NoError(t, err)
		deleted, after = deleted+len(page), complete
	}
	require.Equal(t, (folders-1)*each, deleted)
}

// Holds takes another way for each pair of sizes, and stops reading when the shorter one ends.
func TestHoldsAreTheSameOnEveryWay(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true, RangeAfter: 2})
	index := uint64(0)
	for _, elsewhere := range []int{0, 10, 300} {
		for _, size := range []int{1, 10, 100, 300} {
			index++
			u := db.NewUpdate(index)
			tx := u.At(index)
			hold := func(session, key string) {
				tx.Set(keys.KVKey([]byte(key)), mustEncode(t, &record.KV{Session: session}))
				tx.SetHeld(session, []byte(key))
			}
			folder := fmt.Sprintf("%d/%d/", elsewhere, size)
			for i := range elsewhere {
				hold("a", fmt.Sprint("other/", i))
			}
			for i := range size - 1 {
				tx.Set(keys.KVKey(fmt.Append(nil, folder, i)), asKV([]byte("free")))
			}
			hold("b", folder+"x")
			hold("a", folder+"y")
			_, err := u.Commit(index)
			require.NoError(t, err)

			var got []string
			u = db.NewUpdate(index + 1)
			prefixes := [][]byte{[]byte(folder), []byte("none/")}
			err = u.At(index+1).Holds(prefixes, func(session string, key []byte) error {
				got = append(got, session+" "+string(key))
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, []string{"a " + folder + "y", "b " + folder + "x"}, got)
			index++
			_, err = u.Commit(index)
			require.NoError(t, err)
		}
	}
}
