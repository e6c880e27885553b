package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// deleteByScan is the reference for DeleteRange: it deletes every key that Scan returns.
func deleteByScan(t *testing.T, tx *Tx, prefix []byte) {
	t.Helper()
	var keys [][]byte
	err := tx.Scan(prefix, func(key, _ []byte) error {
		keys = append(keys, bytes.Clone(key))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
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
	const keys, ops = 20000, 1024
	db := openTest(t, Options{InMemory: true})
	deep := "kv:" + strings.Repeat("d", ops)
	u := db.NewUpdate(1)
	tx := u.At(1)
	for i := range keys {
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
