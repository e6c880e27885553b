package fsm

import (
	"bytes"
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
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
		if refusal, err := checkDelay(tx, op.Key, "", &reset); refusal != nil || err != nil {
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
		if err := endOwnDelay(tx, op.Key, op.Session); err != nil {
			return nil, err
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
	if refusal, err := checkDelay(tx, key, ses.Id, reset); refusal != nil || err != nil {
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

// delayedUntil returns the end of the lock delays that keep a session from a key; 0 if there are
// none. Without a session, all delays count.
func delayedUntil(state keys.Getter, key []byte, session string, reset *record.Reset) (int64, error) {
	var ofKey, ofPrefix record.Lease
	_, errOfKey := keys.Read(state, keys.DelayKey(key), &ofKey)
	_, errOfPrefix := keys.Read(state, keys.DelayKey(nil), &ofPrefix)
	if err := cmp.Or(errOfKey, errOfPrefix); err != nil {
		return 0, fmt.Errorf("reading lock delay: %w", err)
	}
	until := reset.LocksDelayedUntil
	if session == "" || session != ofKey.Session {
		until = max(until, ofKey.Deadline)
	}
	if bytes.HasPrefix(key, ofPrefix.Prefix) {
		until = max(until, ofPrefix.Deadline)
	}
	return until, nil
}

// checkDelay returns a refusal until the result of delayedUntil has passed.
func checkDelay(tx *entryTx, key []byte, session string, reset *record.Reset) (*command.Result, error) {
	until, err := delayedUntil(tx, key, session, reset)
	if err != nil || until == 0 {
		return nil, err
	}
	now, err := tx.now()
	if err != nil || until <= now {
		return nil, err
	}
	return &command.Result{Code: command.Result_LOCK_DELAY, Wait: until - now}, nil
}

// startDelay starts a lock delay of d nanoseconds, in a separate record that outlives the key. The
// session exempt, if any, need not wait, unless the key has a delay for another holder already.
func startDelay(tx *entryTx, key []byte, d int64, exempt string) error {
	marker := keys.DelayKey(key)
	running, found, err := tx.Lease(marker)
	if err != nil {
		return fmt.Errorf("reading lock delay: %w", err)
	}
	if found && running.Session != exempt {
		exempt = ""
	}
	return extendDelay(tx, marker, d, func(l *record.Lease) { l.Session = exempt })
}

// extendDelay makes the marker of a delay last at least d nanoseconds, and sets its other fields.
func extendDelay(tx *entryTx, marker []byte, d int64, set func(*record.Lease)) error {
	deadline, err := tx.deadline(d)
	if err != nil {
		return err
	}
	running, found, err := tx.Lease(marker)
	if err != nil {
		return fmt.Errorf("reading lock delay: %w", err)
	}
	next := proto.CloneOf(running)
	if !found {
		next.Indexed = deadline
		tx.SetDue(deadline, marker)
	}
	next.Deadline = max(deadline, running.Deadline)
	set(next)
	if proto.Equal(next, running) {
		return nil
	}
	return setRecord(tx, marker, next)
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

// selectDelays returns the markers that m selects, or else more than an entry may end.
func selectDelays(tx *entryTx, m *command.LockDelayEnd) ([][]byte, error) {
	marker := keys.DelayKey(m.Key)
	if m.Prefix {
		markers, err := keysUnder(tx, marker, command.MaxExpiriesPerTick+1)
		if err != nil || len(m.Key) == 0 {
			return markers, err
		}
		ofPrefix, _, err := tx.Lease(keys.DelayKey(nil))
		if err == nil && bytes.HasPrefix(ofPrefix.Prefix, m.Key) {
			markers = append(markers, keys.DelayKey(nil))
		}
		return markers, err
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
		if refusal, err := checkDelay(tx, key, "", &reset); refusal != nil || err != nil {
			return 0, err
		}
	}
	return kv.LockIndex, nil
}

// recountWork is what counting the keys of a full session adds to the bytes of an entry's work.
const recountWork = command.MaxStoredBytes / 8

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
	format, err := readFormat(tx)
	if format >= logformat.V7 {
		tx.work.add(0, recountWork)
	}
	return err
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
