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

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

func queueKey(i int) string { return fmt.Sprintf("%squeue/%06d", keys.KVPrefix, i) }

// Readers at any index see every key that exists, whatever empty ranges scans have added: a
// scan returns what the files have.
func TestEmptyRangesHideNothing(t *testing.T) {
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
		v.ScanKeys([]byte(keys.KVPrefix), nil, func(key []byte) error {
			scanned = append(scanned, string(key))
			return nil
		}),
		v.disk.Each(context.Background(), func(key, _ []byte, _ uint64) error {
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
	if err := errors.Join(db.store.WaitSwept(t.Context()), db.MakeDurable(t.Context(), 3), db.Close()); err != nil {
		t.Fatal(err)
	}
	db = openTest(t, o)
	deletePrefix()
	if err := scanIsWhole(db); err != nil {
		t.Error(err)
	}
}
