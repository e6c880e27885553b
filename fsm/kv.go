package fsm

import (
	"bytes"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// This file has the operations on keys. Each is a step of applyTxn. It reads the state before its
// entry, plus the writes of earlier steps. It takes the index and the time from the entry, and
// nothing from this node.
//
// So a condition has the same outcome on every replica and in every replay. Suppose that entry 12
// sets a key if its modify index is 7. In a replay the engine may have version 12 of the key
// already. But the entry reads at index 11, finds 7 again, and writes the same version 12.
//
// An operation returns a Result only if it is refused, and applyTxn then rolls the transaction
// back. An error means that this replica cannot continue. A "stored" key is a key of the engine:
// for a user's key, it has the prefix "kv:".

// readHead returns the record under a stored key without its value, and the length of the
// value; nil if there is none. Most operations do not need the value, which may be large.
func readHead(tx *entryTx, stored []byte) (*record.KV, int, error) {
	kv, length, err := tx.Head(stored)
	if err != nil {
		return nil, 0, fmt.Errorf("reading %q: %w", stored, err)
	}
	return kv, length, nil
}

// readKV returns the record under a stored key, or nil.
func readKV(tx *entryTx, stored []byte) (*record.KV, error) {
	kv := new(record.KV)
	found, err := tx.read(stored, kv)
	if err != nil || !found {
		return nil, err
	}
	return kv, nil
}

// casHolds reports whether a condition on the modify index holds. A missing condition always holds;
// 0 means that the key does not exist, because GetModifyIndex of a nil record is 0 and that of a
// stored one never is.
func casHolds(cas *uint64, kv *record.KV) bool {
	return cas == nil || *cas == kv.GetModifyIndex()
}

// kvSet writes a key. An existing record keeps its create index, lock index and holder, but not its
// deadline: each put sets the TTL again.
func kvSet(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	stored := keys.KVKey(op.Key)
	kv, length, err := readHead(tx, stored)
	if err != nil {
		return nil, err
	}
	if !casHolds(op.Cas, kv) {
		return refused(command.Result_CAS_CONFLICT)
	}
	if same, err := kvSame(tx, stored, kv, length, op); same || err != nil {
		report(kv, out)
		return nil, err
	}
	if kv == nil {
		kv = &record.KV{CreateIndex: tx.Index()}
	}
	return nil, kvPut(tx, stored, kv, op, out)
}

// kvSame reports whether an operation may leave the key as it is, because it would write the same
// content. length is that of the stored value.
func kvSame(tx *entryTx, stored []byte, kv *record.KV, length int, op *command.Op) (bool, error) {
	if !op.UnlessSame || kv == nil {
		return false, nil
	}
	changesDeadline := kv.Deadline != 0 || op.Ttl != 0 // each put sets the TTL again
	if changesDeadline || kv.Flags != op.Flags || length != len(op.Value) {
		return false, nil
	}
	tx.work.add(0, length)
	whole, err := readKV(tx, stored)
	return err == nil && bytes.Equal(whole.GetValue(), op.Value), err
}

// kvPut writes a record with the value, flags and TTL of an operation.
func kvPut(tx *entryTx, stored []byte, kv *record.KV, op *command.Op, out *command.OpResult) error {
	kv.Value, kv.Flags = op.Value, op.Flags
	if err := kvSetTTL(tx, stored, kv, op.Ttl); err != nil {
		return err
	}
	return kvStore(tx, stored, kv, out)
}

// kvSetTTL replaces the deadline of a record; a ttl of 0 removes it. The caller writes the record.
func kvSetTTL(tx *entryTx, stored []byte, kv *record.KV, ttl int64) error {
	if kv.Deadline != 0 {
		tx.DropDue(kv.Deadline, stored)
		kv.Deadline = 0
	}
	if ttl > 0 {
		deadline, err := tx.deadline(ttl)
		if err != nil {
			return err
		}
		kv.Deadline = deadline
		tx.SetDue(deadline, stored)
	}
	return nil
}

// kvStore writes a record with its value.
func kvStore(tx *entryTx, stored []byte, kv *record.KV, out *command.OpResult) error {
	tx.markModified(kv)
	if err := setRecord(tx, stored, kv); err != nil {
		return err
	}
	report(kv, out)
	return nil
}

// kvSetHead writes a record without its value, which stays as it is.
func kvSetHead(tx *entryTx, stored []byte, kv *record.KV) error {
	tx.markModified(kv)
	if err := tx.SetHead(stored, kv); err != nil {
		return fmt.Errorf("writing %q: %w", stored, err)
	}
	return nil
}

// report copies a record's indexes and holder into the result of an operation.
func report(kv *record.KV, out *command.OpResult) {
	out.CreateIndex, out.ModifyIndex = kv.CreateIndex, kv.ModifyIndex
	out.LockIndex, out.LockCount, out.Session = kv.LockIndex, kv.LockCount, kv.Session
}

func kvGet(tx *entryTx, op *command.Op, out *command.OpResult) error {
	kv, err := readKV(tx, keys.KVKey(op.Key))
	if err != nil || kv == nil {
		return err
	}
	out.Found = true
	out.Value, out.Flags = kv.Value, kv.Flags
	out.Time, out.Author = kv.Time, kv.Author
	report(kv, out)
	return nil
}

func kvDelete(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	stored := keys.KVKey(op.Key)
	kv, _, err := readHead(tx, stored)
	if err != nil {
		return nil, err
	}
	if !casHolds(op.Cas, kv) {
		return refused(command.Result_CAS_CONFLICT)
	}
	if kv == nil {
		return nil, nil
	}
	out.Found, out.Deleted = true, 1
	return nil, kvRemove(tx, stored, kv)
}

// kvRemove removes a record and its dependent records.
func kvRemove(tx *entryTx, stored []byte, kv *record.KV) error {
	tx.Delete(stored)
	tx.deleted = append(tx.deleted, keys.NewDeletion(stored, false, tx.Index()))
	return kvDropIndexEntries(tx, stored, kv.Deadline, kv.Session)
}

// kvDropIndexEntries removes a deleted key from the index of deadlines, and from the keys that its
// session holds.
func kvDropIndexEntries(tx *entryTx, stored []byte, deadline int64, session string) error {
	if deadline != 0 {
		tx.DropDue(deadline, stored)
	}
	if session == "" {
		return nil
	}
	key, _ := keys.UserKey(stored)
	return unhold(tx, session, key)
}

// kvDeletePrefix removes every key that starts with the operation's key. There may be more keys
// than one entry can read, so it neither counts them nor updates the counts of their sessions (see
// recountHeld).
func kvDeletePrefix(tx *entryTx, op *command.Op, out *command.OpResult) error {
	if err := tx.DeleteRange(op.Key); err != nil {
		return fmt.Errorf("deleting %q: %w", op.Key, err)
	}
	tx.deleted = append(tx.deleted, keys.NewDeletion(keys.KVKey(op.Key), true, tx.Index()))
	out.Uncounted = true
	return nil
}
