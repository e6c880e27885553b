package mvcc

import (
	"bytes"
	"cmp"
	"context"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// An increment has the records that were written since an index, and the deletions. Badger knows
// the recent deletions, and the history those of users' keys. See "Increments" in
// internal/persistence/DESIGN.md.
//
// snapshot.go chooses the source. Take an increment from index 100 to 200. If Badger still has all
// versions after 100, pinChanges keeps them, and they are the increment. If it may have discarded
// some, or a prefix was deleted at 150, writeFromHistory asks the history which keys have changed.

// OldestSince returns the lowest index that an increment can start from.
func (db *DB) OldestSince() uint64 {
	return min(db.history.Oldest([]byte(keys.KVPrefix)), max(db.Watermark(), db.history.LastDrop()))
}

// pinChanges reports whether Badger has every change after since as a version, and then keeps these
// until Unpin. The keys of a deleted prefix get their tombstones late.
func (v *View) pinChanges(since uint64) bool {
	return !v.engine.HasRanges(since, v.index) && v.engine.pinAt(since) == nil
}

// writeFromHistory writes the users' keys that have changed after since, and all other records.
func (v *View) writeFromHistory(ctx context.Context, since uint64, out *snapshot.Writer) error {
	users := []byte(keys.KVPrefix)
	writeOthers := func(key, value []byte, version uint64) error {
		return cmp.Or(v.db.interrupted(ctx), out.Write(snapshot.Record{Key: key, Value: value, Version: version}))
	}
	err := v.scan(nil, nil, true, func(key, value []byte, version uint64) error {
		if bytes.Compare(key, users) >= 0 {
			return ErrStop
		}
		return writeOthers(key, value, version)
	})
	if err != nil {
		return err
	}
	err = v.past().ChangedKeys(ctx, since, func(key []byte, before func() ([]byte, error)) error {
		return cmp.Or(v.db.interrupted(ctx), v.writeIfChanged(key, before, since, out))
	})
	if err != nil {
		return err
	}
	if err := v.scan(nil, keys.PrefixEnd(users), true, writeOthers); err != nil {
		return err
	}
	return v.engine.VerifyOutside(ctx, users)
}

// writeIfChanged writes a key, unless it is the same as at since. before reads its old record.
func (v *View) writeIfChanged(key []byte, before func() ([]byte, error), since uint64, out *snapshot.Writer) error {
	item, found, err := v.disk.Get(key)
	if err != nil || (found && item.Version <= since) {
		return err
	}
	if found {
		return out.Write(snapshot.Record{Key: key, Value: item.Value, Version: item.Version})
	}
	old, err := before()
	if err != nil || old == nil {
		return err
	}
	return out.Write(snapshot.Record{Key: key, Version: v.index, Deleted: true})
}
