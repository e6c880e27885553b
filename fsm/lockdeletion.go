package fsm

import (
	"bytes"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The deletion of a held key ends its lock while the holder may still be working. So from format 7
// on it starts the holder's lock delay, unless the transaction names the holder.

// maxDeletedLockBytes bounds the lock delays that the deleted prefixes of one entry start for
// single keys, which count as for maxDelayBytes. It is a constant of the format.
const maxDeletedLockBytes = 128 << 10

// deletedLocks collects the locks that an entry is about to delete.
type deletedLocks struct {
	tx *entryTx
	// named are the sessions as which the transaction acts.
	named []string
	// holder is the session that was read last, because the keys of a prefix come by session.
	holder *record.Session
	locks  []deletedLock
	// others stands for the locks beyond maxDeletedLockBytes: it has their common prefix as its
	// key, and their longest delay.
	others deletedLock
}

type deletedLock struct {
	key     []byte
	session string
	delay   int64
}

// delayDeletedLocks starts the lock delays for the operations of a transaction, before they run.
// guards are the compares that have selected them by holding.
func delayDeletedLocks(tx *entryTx, guards []*command.Compare, ops []*command.Op) error {
	var prefixes [][]byte
	var held []deletedLock
	for _, op := range ops {
		switch op.Kind {
		case command.Op_DELETE_PREFIX:
			prefixes = append(prefixes, op.Key)
		case command.Op_DELETE:
			kv, _, err := readHead(tx, keys.KVKey(op.Key))
			if err != nil {
				return err
			}
			if kv.GetSession() != "" {
				held = append(held, deletedLock{key: op.Key, session: kv.Session})
			}
		}
	}
	if len(prefixes)+len(held) == 0 {
		return nil
	}
	named, err := namedSessions(tx, guards, ops)
	if err != nil {
		return err
	}
	d := deletedLocks{tx: tx, named: named}
	return d.delay(held, prefixes)
}

// delayExpiredLock starts the lock delay of a held key whose TTL has passed.
func delayExpiredLock(tx *entryTx, key []byte, session string) error {
	d := deletedLocks{tx: tx}
	return d.delay([]deletedLock{{key: key, session: session}}, nil)
}

// namedSessions returns the sessions with which a transaction acquires or releases a key, and the
// holders whose id or fencing token it compares. A modify index names none: every reader has it.
func namedSessions(tx *entryTx, guards []*command.Compare, ops []*command.Op) (named []string, err error) {
	for _, op := range ops {
		if op.Session != "" {
			named = append(named, op.Session)
		}
	}
	for _, c := range guards {
		byID := c.Target == command.Compare_SESSION && len(c.Value) > 0
		byToken := c.Target == command.Compare_LOCK_INDEX && c.Number > 0
		if c.Operator != command.Compare_EQUAL || (!byID && !byToken) {
			continue
		}
		kv, _, err := readHead(tx, keys.KVKey(c.Key))
		if err != nil {
			return nil, err
		}
		named = append(named, kv.GetSession())
	}
	return named, nil
}

// delay starts the delays of the given locks, and of those below the prefixes.
func (d *deletedLocks) delay(held []deletedLock, prefixes [][]byte) error {
	format, err := readFormat(d.tx)
	if err != nil || format < logformat.V7 {
		return err
	}
	for _, l := range held {
		l.delay, err = d.delayOf(l.session)
		if err != nil {
			return err
		}
		if l.delay > 0 {
			d.locks = append(d.locks, l)
		}
	}
	if err := d.tx.Holds(prefixes, d.addHold); err != nil {
		return err
	}
	for _, l := range d.locks {
		if err := startDelay(d.tx, l.key, l.delay, l.session); err != nil {
			return err
		}
	}
	if d.others.delay == 0 {
		return nil
	}
	return startPrefixDelay(d.tx, d.others.key, d.others.delay)
}

// delayOf returns the lock delay for the keys of a session; 0 if it deletes them itself.
func (d *deletedLocks) delayOf(session string) (delay int64, err error) {
	if d.holder.GetId() != session {
		d.holder = new(record.Session)
		if _, err := keys.Read(d.tx.Passing(), keys.SessionKey(session), d.holder); err != nil {
			return 0, err
		}
	}
	if slices.Contains(d.named, session) && d.tx.mayUse(d.holder) {
		return 0, nil
	}
	return d.holder.LockDelay, nil
}

func (d *deletedLocks) addHold(session string, key []byte) error {
	delay, err := d.delayOf(session)
	switch {
	case err != nil || delay == 0:
	case d.tx.work.delayed < maxDeletedLockBytes:
		d.tx.work.delayed += len(key) + delayOverhead
		d.locks = append(d.locks, deletedLock{bytes.Clone(key), session, delay})
	case d.others.delay == 0:
		d.others = deletedLock{key: bytes.Clone(key), delay: delay}
	default:
		d.others = deletedLock{key: keys.CommonPrefix(d.others.key, key), delay: max(d.others.delay, delay)}
	}
	return err
}

// startPrefixDelay starts a lock delay for all keys with a prefix. The state has one such delay, so
// a running one is widened.
func startPrefixDelay(tx *entryTx, prefix []byte, d int64) error {
	marker := keys.DelayKey(nil)
	running, found, err := tx.Lease(marker)
	if err != nil {
		return err
	}
	if found {
		prefix = keys.CommonPrefix(prefix, running.Prefix)
	}
	return extendDelay(tx, marker, d, func(l *record.Lease) { l.Prefix = prefix })
}

// endOwnDelay ends the delay of a key that was deleted under a session. The delay protects only
// that session, so it is not needed once the session acquires or releases the key.
func endOwnDelay(tx *entryTx, key []byte, session string) error {
	marker := keys.DelayKey(key)
	delay, _, err := tx.Lease(marker)
	if err != nil || delay.Session != session {
		return err
	}
	ses, _, err := readSession(tx, session)
	if err != nil || ses.Id == "" || !tx.mayUse(ses) {
		return err
	}
	return tx.DropLease(marker)
}
