package mvcc

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

func mustEncode(t *testing.T, kv *record.KV) []byte {
	t.Helper()
	b, err := keys.EncodeRecord(kv)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// retained returns how many bytes of records an Update has in memory.
func (u *Update) retained() (n int) {
	for _, c := range u.cells {
		n += len(c.value) + len(c.next.value)
	}
	return n
}

// An entry that concerns many large records has only their heads in memory, and stores
// each record complete.
func TestEntryRetainsNoLargeValues(t *testing.T) {
	testkit.Long(t)
	const names = 40 // 20 MB, more than keptBytes
	db := openTest(t, Options{InMemory: true, Badger: small})
	record1 := func(i int) *record.KV {
		return &record.KV{
			Value:       randomBytes(uint64(i), keys.MaxValueLen),
			Flags:       7,
			CreateIndex: uint64(i),
			ModifyIndex: uint64(i),
			Session:     "s",
		}
	}
	key := func(i int) []byte { return keys.KVKey(fmt.Appendf(nil, "large/%02d", i)) }
	for i := 1; i <= names; i++ {
		put(t, db, uint64(i), string(key(i)), string(mustEncode(t, record1(i))))
	}
	u := db.NewUpdate(names + 1)
	db.engine.Load().cache.reset(0) // as after a restart: all is read from the engine
	tx := u.At(names + 1)
	for i := 1; i <= names; i++ {
		kv, length, err := tx.Head(key(i))
		if err != nil || length != keys.MaxValueLen || kv.Value != nil || kv.Flags != 7 ||
			kv.CreateIndex != uint64(i) || kv.Session != "s" {
			t.Fatalf("head of key %d: %v, %d bytes, %v", i, kv, length, err)
		}
		if b, found, err := tx.Get(key(i)); err != nil || !found || !bytes.Equal(b, mustEncode(t, record1(i))) {
			t.Fatalf("key %d after its head was read: found %v, %v", i, found, err)
		}
		kv.Session, kv.ModifyIndex = "", names+1
		if err := tx.SetHead(key(i), kv); err != nil {
			t.Fatal(err)
		}
	}
	if n := u.retained(); n > names*1024 {
		t.Fatalf("an entry of %d keys retains %d bytes", names, n)
	}
	changes, err := u.Commit(names + 1)
	if err != nil || len(changes) != names {
		t.Fatal(len(changes), err)
	}
	kept, large := 0, 0
	for _, c := range changes {
		kept += len(c.Value)
		if c.Large {
			large++
		}
	}
	if kept > keptBytes || kept < keptBytes/2 || large == 0 {
		t.Fatalf("the changes have %d bytes of values, and %d have none", kept, large)
	}
	view, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	for i := 1; i <= names; i++ {
		want := record1(i)
		want.Session, want.ModifyIndex = "", names+1
		if b, _, err := view.Get(key(i)); err != nil || !bytes.Equal(b, mustEncode(t, want)) {
			t.Fatalf("key %d is not stored as it would be as a whole: %v", i, err)
		}
	}
}

// SetHead keeps the value of the key, wherever it is.
func TestSetHeadKeepsTheValue(t *testing.T) {
	for _, length := range []int{0, 1, 127, 128, keys.MaxHead - 3, keys.MaxHead + 100, 16384, keys.MaxValueLen} {
		db := openTest(t, Options{InMemory: true, Badger: small})
		key, value := keys.KVKey([]byte("k")), randomBytes(1, length)
		set := func(tx *Tx) { tx.Set(key, mustEncode(t, &record.KV{Value: value, CreateIndex: 1, ModifyIndex: 1})) }
		touch := func(tx *Tx) {
			t.Helper()
			kv, got, err := tx.Head(key)
			if err != nil || kv == nil || got != length {
				t.Fatalf("a value of %d bytes has %d: %v, %v", length, got, kv, err)
			}
			kv.Flags, kv.ModifyIndex = kv.Flags+1, tx.Index()
			if err := tx.SetHead(key, kv); err != nil {
				t.Fatal(err)
			}
		}
		commit := func(u *Update, index, flags uint64) {
			t.Helper()
			if _, err := u.Commit(index); err != nil {
				t.Fatal(err)
			}
			view, err := db.View()
			if err != nil {
				t.Fatal(err)
			}
			defer view.Close()
			kv, err := view.KV([]byte("k"))
			if err != nil || !bytes.Equal(kv.Value, value) || kv.Flags != flags || kv.ModifyIndex != index {
				t.Fatalf("value of %d bytes at %d: %d bytes, flags %d, modified at %d, %v",
					length, index, len(kv.GetValue()), kv.GetFlags(), kv.GetModifyIndex(), err)
			}
		}
		u := db.NewUpdate(1)
		tx := u.At(1)
		set(tx)
		touch(tx)      // written by the same entry
		touch(u.At(2)) // and by one before it
		commit(u, 2, 2)
		u = db.NewUpdate(3)
		tx = u.At(3) // cached by the last update
		touch(tx)
		touch(tx)
		tx.Rollback()
		touch(tx)
		commit(u, 3, 3)
		u = db.NewUpdate(4)
		db.engine.Load().cache.reset(0) // read from the engine
		touch(u.At(4))
		touch(u.At(5))
		commit(u, 5, 5)
	}
}
