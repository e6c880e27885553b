package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

func queueKey(i int) string { return fmt.Sprintf("%squeue/%06d", keys.KVPrefix, i) }

// stepsTo returns how many versions a scan of a prefix reads up to the first key.
func stepsTo(t *testing.T, db *DB, prefix string) (first string, steps int) {
	t.Helper()
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	it := v.engine.iterate(v.disk(), badger.IteratorOptions{Prefix: []byte(prefix)})
	defer it.Close()
	const most = 1 << 30
	it.live.budget = most
	it.Seek([]byte(prefix))
	if it.Valid() {
		first = string(it.Item().Key())
	}
	return first, most - it.live.budget
}

// The number of steps to the first key of a queue does not grow with how many were taken
// before it.
func TestAQueuesHeadIsNear(t *testing.T) {
	const names = 20_000
	db := openTest(t, Options{InMemory: true})
	index := uint64(0)
	apply := func(fn func(tx *Tx)) {
		index++
		u := db.NewUpdate(index)
		fn(u.At(index))
		if _, err := u.Commit(index); err != nil {
			t.Fatal(err)
		}
	}
	apply(func(tx *Tx) {
		for i := range names {
			tx.Set([]byte(queueKey(i)), []byte("v"))
		}
	})
	for taken := 0; taken < names-1; {
		for range 50 {
			taken++
			apply(func(tx *Tx) { tx.Delete([]byte(queueKey(taken - 1))) })
		}
		first, steps := stepsTo(t, db, keys.KVPrefix+"queue/")
		if first != queueKey(taken) {
			t.Fatalf("%d taken: the first is %q", taken, first)
		}
		if steps > 4*minGapKeys {
			t.Fatalf("%d taken: the first key was found after %d steps", taken, steps)
		}
		if taken == names/2 { // one is written again, and deleted
			apply(func(tx *Tx) { tx.Set([]byte(queueKey(7)), []byte("v")) })
			if first, _ := stepsTo(t, db, keys.KVPrefix+"queue/"); first != queueKey(7) {
				t.Fatalf("the first is %q, not the one that was put again", first)
			}
			apply(func(tx *Tx) { tx.Delete([]byte(queueKey(7))) })
		}
		if taken+50 >= names {
			break
		}
	}
}

// Readers at any index see every key that exists, whatever gaps other scans have added: a
// scan returns what the files have.
func TestGapsHideNothing(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const keys = 1500
	db := openTest(t, Options{Dir: t.TempDir(), Badger: small})
	r := rand.New(rand.NewPCG(5, 5))
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := scanIsWhole(db); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for index := uint64(1); index < testkit.Size[uint64](400, 1500); index++ {
		u := db.NewUpdate(index)
		tx := u.At(index)
		from := r.IntN(keys)
		switch r.IntN(12) {
		case 0:
			for i := from; i < min(from+500, keys); i++ {
				tx.Delete([]byte(queueKey(i)))
			}
		case 1:
			for i := from; i < min(from+200, keys); i++ {
				tx.Set([]byte(queueKey(i)), asKV([]byte("v")))
			}
		case 2:
			if err := tx.DeleteRange(fmt.Appendf(nil, "queue/00%02d", r.IntN(keys/100))); err != nil {
				t.Fatal(err)
			}
			tx.Set([]byte(queueKey(from)), asKV([]byte("in the same entry")))
		default:
			tx.Set([]byte(queueKey(from)), asKV([]byte("v")))
		}
		if _, err := u.Commit(index); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	wg.Wait()
	if err := scanIsWhole(db); err != nil {
		t.Error(err)
	}
}

func scanIsWhole(db *DB) error {
	v, err := db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	var scanned, whole []string
	err = errors.Join(
		v.ScanKeys([]byte(keys.KVPrefix), nil, func(key []byte) error { scanned = append(scanned, string(key)); return nil }),
		v.each(context.Background(), func(key, _ []byte, _ uint64) error {
			if bytes.HasPrefix(key, []byte(keys.KVPrefix)) {
				whole = append(whole, string(key))
			}
			return nil
		}))
	if err == nil && !slices.Equal(scanned, whole) {
		err = fmt.Errorf("at %d: a scan shows %d keys, the files have %d", v.Index(), len(scanned), len(whole))
	}
	return err
}

// After a start, entries are applied again that the engine already has. Readers meanwhile see the
// newest state, with the keys that were written after a prefix was deleted.
func TestReplayOfADeletedPrefixHidesNoLaterKey(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), Badger: small, RangeAfter: 3}
	db, err := Open(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for i := range 10 {
		keys = append(keys, queueKey(i), string(asKV([]byte("v"))))
	}
	put(t, db, 1, keys...)
	deletePrefix := func() {
		u := db.NewUpdate(2)
		if err := u.At(2).DeleteRange([]byte("queue/")); err != nil {
			t.Fatal(err)
		}
		if _, err := u.Commit(2); err != nil {
			t.Fatal(err)
		}
	}
	deletePrefix()
	put(t, db, 3, queueKey(5), string(asKV([]byte("later"))))
	if err := errors.Join(db.WaitSwept(t.Context()), db.MakeDurable(t.Context(), 3), db.Close()); err != nil {
		t.Fatal(err)
	}
	db = openTest(t, o)
	deletePrefix()
	if err := scanIsWhole(db); err != nil {
		t.Error(err)
	}
}
