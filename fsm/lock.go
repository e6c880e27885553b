package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A lock is a key that a session holds. The key's record names the holder,
// sys:held: lists the keys by session, and the session's record counts them.

// kvAcquire is a put that also makes a session the holder. The lock index is the
// index of that entry, so it only grows, even if the key was deleted in between. If
// the holder acquires again, the value is written and the lock index stays, unless the lock is
// from before a restore or a recovery: the lost writes may include a later holder.
func kvAcquire(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	ses, found, err := readSession(tx, op.Session)
	if err != nil {
		return nil, err
	}
	if !found || ses.Ending {
		return refused(command.Result_SESSION_NOT_FOUND)
	}
	if !tx.mayUse(ses) {
		return refused(command.Result_NOT_OWNER)
	}
	stored := keys.KVKey(op.Key)
	kv, length, err := readHead(tx, stored)
	if err != nil {
		return nil, err
	}
	if !casHolds(op.Cas, kv) {
		return refused(command.Result_CAS_CONFLICT)
	}
	var reset record.Reset
	if _, err := tx.read(keys.ResetKey(), &reset); err != nil {
		return nil, err
	}
	if kv.GetSession() == op.Session && kv.LockIndex <= reset.Index {
		if refusal, err := checkDelay(tx, op.Key, &reset); refusal != nil || err != nil {
			return refusal, err
		}
		kv.LockIndex = tx.Index()
	} else if kv.GetSession() == op.Session {
		if same, err := kvSame(tx, stored, kv, length, op); same || err != nil {
			report(kv, out)
			return nil, err
		}
	}
	if kv == nil {
		kv = &record.KV{CreateIndex: tx.Index()}
	}
	if kv.Session != op.Session {
		if refusal, err := checkAcquire(tx, op.Key, kv, ses, &reset); refusal != nil || err != nil {
			return refusal, err
		}
		if err := hold(tx, ses, op.Key); err != nil {
			return nil, err
		}
		kv.LockCount++
		kv.Session, kv.LockIndex = op.Session, tx.Index()
	}
	return nil, kvPut(tx, stored, kv, op, out)
}

// checkAcquire returns a refusal if a session cannot become the holder of a
// key.
func checkAcquire(
	tx *entryTx, key []byte, kv *record.KV, ses *record.Session, reset *record.Reset,
) (*command.Result, error) {
	if kv.Session != "" {
		return &command.Result{Code: command.Result_LOCK_HELD, Session: kv.Session}, nil
	}
	if refusal, err := checkDelay(tx, key, reset); refusal != nil || err != nil {
		return refusal, err
	}
	if ses.Held >= command.MaxSessionKeys {
		if err := recountHeld(tx, ses); err != nil {
			return nil, err
		}
	}
	if ses.Held >= command.MaxSessionKeys {
		return &command.Result{Code: command.Result_LIMIT, Limit: command.MaxSessionKeys}, nil
	}
	return nil, nil
}

// checkDelay returns a refusal while a key is under a lock delay.
func checkDelay(tx *entryTx, key []byte, reset *record.Reset) (*command.Result, error) {
	delay, _, err := tx.Lease(keys.DelayKey(key))
	if err != nil {
		return nil, fmt.Errorf("reading lock delay: %w", err)
	}
	until := max(delay.Deadline, reset.LocksDelayedUntil)
	if until == 0 {
		return nil, nil
	}
	now, err := tx.now()
	if err != nil || until <= now {
		return nil, err
	}
	return &command.Result{Code: command.Result_LOCK_DELAY, Wait: until - now}, nil
}

// startDelay starts a lock delay of d nanoseconds, in a separate record that outlives the key. It
// keeps a longer delay, which a restore has set for another holder.
func startDelay(tx *entryTx, key []byte, d int64) error {
	marker := keys.DelayKey(key)
	running, _, err := tx.Lease(marker)
	if err != nil {
		return fmt.Errorf("reading lock delay: %w", err)
	}
	deadline, err := tx.deadline(d)
	if err != nil {
		return err
	}
	return tx.SetLease(marker, max(deadline, running.Deadline))
}

// applyLockDelayEnd ends the lock delay of a key, or those of a prefix. If they exceed the bound of
// one entry, the proposer repeats the command. The delay of all keys in record.Reset stays.
func applyLockDelayEnd(tx *entryTx, m *command.LockDelayEnd) (*command.Result, error) {
	markers, err := selectDelays(tx, m)
	if err != nil {
		return nil, err
	}
	res := resultOf(tx, command.Result_OK)
	for _, marker := range markers {
		if tx.atWorkLimit() {
			res.More = true
			break
		}
		if err := tx.DropLease(marker); err != nil {
			return nil, err
		}
		tx.work.add(1, keyWork*len(marker))
		res.Count++
	}
	return res, nil
}

// selectDelays returns the markers that m selects, at most one more than an entry may end.
func selectDelays(tx *entryTx, m *command.LockDelayEnd) ([][]byte, error) {
	marker := keys.DelayKey(m.Key)
	if m.Prefix {
		return keysUnder(tx, marker, command.MaxExpiriesPerTick+1)
	}
	_, found, err := tx.Lease(marker)
	if err != nil || !found {
		return nil, err
	}
	return [][]byte{marker}, nil
}

// kvRelease removes the holder of a key; with a value it is also a put.
func kvRelease(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	stored := keys.KVKey(op.Key)
	kv, length, err := readHead(tx, stored)
	if err != nil {
		return nil, err
	}
	if !casHolds(op.Cas, kv) {
		return refused(command.Result_CAS_CONFLICT)
	}
	if kv == nil || kv.Session != op.Session {
		return &command.Result{Code: command.Result_NOT_HOLDER, Session: kv.GetSession()}, nil
	}
	ses, _, err := readSession(tx, op.Session)
	if err != nil {
		return nil, err
	}
	if !tx.mayUse(ses) {
		return refused(command.Result_NOT_OWNER)
	}
	if err := unhold(tx, kv.Session, op.Key); err != nil {
		return nil, err
	}
	kv.Session = ""
	if op.HasValue {
		return nil, kvPut(tx, stored, kv, op, out)
	}
	tx.work.add(0, length)
	err = kvSetHead(tx, stored, kv)
	report(kv, out)
	return nil, err
}

// liveHolder returns the session that holds a key, or "". A session that is ending has lost all its
// locks, although some keys still name it. kv may be nil.
func liveHolder(tx *entryTx, kv *record.KV) (string, error) {
	if kv.GetSession() == "" {
		return "", nil
	}
	ses, found, err := readSession(tx, kv.Session)
	if err != nil || !found || ses.Ending {
		return "", err
	}
	return kv.Session, nil
}

// validToken returns the fencing token that allows guarded writes under a key's lock, or 0. The
// record's lock index is not enough, because it stays after a release. kv may be nil.
//
// A restored lock keeps its token. Its holder notices no loss and renews the session, so an invalid
// token would block the key forever. The restore has undone the writes of any later holder, so the
// token is invalid only during that holder's lock delay.
func validToken(tx *entryTx, key []byte, kv *record.KV) (uint64, error) {
	holder, err := liveHolder(tx, kv)
	if err != nil || holder == "" {
		return 0, err
	}
	var reset record.Reset
	if _, err := tx.read(keys.ResetKey(), &reset); err != nil {
		return 0, err
	}
	isRestored := kv.LockIndex <= reset.Index
	if isRestored { // the restore may have taken the lock from a later holder, which still works
		if refusal, err := checkDelay(tx, key, &reset); refusal != nil || err != nil {
			return 0, err
		}
	}
	return kv.LockIndex, nil
}

// recountHeld makes a session's count of keys exact. It may be too high after a deletion by
// prefix, which does not read the keys. That matters only at the limit.
func recountHeld(tx *entryTx, ses *record.Session) error {
	ses.Held = 0
	err := tx.ScanKeys(keys.HeldKeys(ses.Id), func([]byte) error {
		ses.Held++
		return nil
	})
	if err != nil {
		return fmt.Errorf("counting the keys of session %q: %w", ses.Id, err)
	}
	return nil
}

func hold(tx *entryTx, ses *record.Session, key []byte) error {
	tx.SetHeld(ses.Id, key)
	ses.Held++
	return setRecord(tx, keys.SessionKey(ses.Id), ses)
}

// unhold removes a key from those that a session holds. The caller updates the
// key's record.
func unhold(tx *entryTx, session string, key []byte) error {
	tx.Delete(keys.HeldKey(session, key))
	ses, found, err := readSession(tx, session)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}
	ses.Held -= min(ses.Held, 1)
	return setRecord(tx, keys.SessionKey(session), ses)
}
