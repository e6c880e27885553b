package fsm

import (
	"cmp"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

func readSession(tx *entryTx, id string) (*record.Session, bool, error) {
	ses := new(record.Session)
	found, err := tx.read(keys.SessionKey(id), ses)
	return ses, found, err
}

// mayUse reports whether the entry may renew or end a session, or acquire and release keys with it.
func (tx *entryTx) mayUse(ses *record.Session) bool {
	return tx.operator || acl.Owns(tx.tokenName, ses.Owner)
}

// applySessionCreate creates a session. The proposer chooses a random id; an id
// that exists is refused.
func applySessionCreate(tx *entryTx, m *command.SessionCreate) (*command.Result, error) {
	_, found, err := readSession(tx, m.Id)
	if err != nil {
		return nil, err
	}
	if found {
		return resultOf(tx, command.Result_EXISTS), nil
	}
	if err := ensureSharedNode(tx, m.Node); err != nil {
		return nil, err
	}
	if m.Ttl > 0 {
		if err := tx.lease(keys.SessionKey(m.Id), m.Ttl); err != nil {
			return nil, err
		}
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = tx.Index()
	return res, setRecord(tx, keys.SessionKey(m.Id), &record.Session{
		Id:            m.Id,
		Name:          m.Name,
		Owner:         tx.tokenName,
		Node:          m.Node,
		Ttl:           m.Ttl,
		Behavior:      uint32(m.Behavior),
		LockDelay:     m.LockDelay,
		CreateIndex:   tx.Index(),
		ModifyIndex:   tx.Index(),
		NodeChecks:    m.NodeChecks,
		ServiceChecks: m.ServiceChecks,
		Grace:         m.Grace,
	})
}

// applySessionRenew renews the lease of a session.
func applySessionRenew(tx *entryTx, m *command.SessionRenew) (*command.Result, error) {
	ses, found, err := readSession(tx, m.Id)
	if err != nil {
		return nil, err
	}
	if !found || ses.Ending {
		return resultOf(tx, command.Result_SESSION_NOT_FOUND), nil
	}
	if !tx.mayUse(ses) {
		return resultOf(tx, command.Result_NOT_OWNER), nil
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex, res.Ttl = ses.CreateIndex, ses.Ttl
	if ses.Ttl == 0 {
		return res, nil
	}
	return res, tx.lease(keys.SessionKey(m.Id), ses.Ttl)
}

// applySessionDestroy ends a session in the same way as its expiry does, or continues an
// end that an earlier entry began.
func applySessionDestroy(tx *entryTx, m *command.SessionDestroy) (*command.Result, error) {
	ses, found, err := readSession(tx, m.Id)
	if err != nil {
		return nil, err
	}
	if !found {
		return resultOf(tx, command.Result_SESSION_NOT_FOUND), nil
	}
	if !tx.mayUse(ses) {
		return resultOf(tx, command.Result_NOT_OWNER), nil
	}
	tx.author = cmp.Or(m.Author, tx.author)
	err = endSession(tx, ses)
	res := resultOf(tx, command.Result_OK)
	res.More = tx.work.unfinished
	return res, err
}

// endSession removes a session. Every key that it holds is released or deleted, as the session's
// behavior says, and gets the session's lock delay, if there is one.
//
// If that exceeds the bound of one entry, the session is marked as ending, and later entries
// continue. An ending session can neither be renewed nor acquire keys. The keys that it still
// holds stay locked; the lock delay of each begins when it is released.
func endSession(tx *entryTx, ses *record.Session) error {
	names, err := heldKeys(tx, ses)
	if err != nil {
		return err
	}
	stored := keys.SessionKey(ses.Id)
	for i, key := range names {
		if tx.atWorkLimit() {
			ses.Held -= uint64(i)
			return deferSessionEnd(tx, stored, ses)
		}
		if err := endHold(tx, ses, key); err != nil {
			return err
		}
	}
	tx.Delete(stored)
	return tx.DropLease(stored)
}

// deferSessionEnd leaves the rest of a session's end to a later entry: the proposer's next one,
// or the next tick.
func deferSessionEnd(tx *entryTx, stored []byte, ses *record.Session) error {
	tx.work.unfinished = true
	ses.Ending = true
	if err := setRecord(tx, stored, ses); err != nil {
		return err
	}
	now, err := tx.now()
	if err != nil {
		return err
	}
	lease, found, err := tx.Lease(stored)
	if err != nil {
		return err
	}
	if found && lease.Deadline <= now {
		return nil
	}
	// A lease of one nanosecond makes the session due, so that ticks continue to end it.
	return tx.lease(stored, 1)
}

// heldKeys lists the keys that a session holds, at most one more than an entry may end. It
// stops at the last key, because many tombstones of former keys may follow.
func heldKeys(tx *entryTx, ses *record.Session) ([][]byte, error) {
	limit := min(ses.Held, command.MaxExpiriesPerTick+1)
	prefix := keys.HeldKeys(ses.Id)
	names, err := keysUnder(tx, prefix, limit)
	for i := range names {
		names[i] = names[i][len(prefix):]
	}
	return names, err
}

// keyWork is how often a key may be written when its lock ends: in its own record, in
// that of the holder, and in the lock delay and its deadline.
const keyWork = 4

func endHold(tx *entryTx, ses *record.Session, key []byte) error {
	tx.Delete(keys.HeldKey(ses.Id, key))
	stored := keys.KVKey(key)
	kv, length, err := readHead(tx, stored)
	tx.work.add(1, keyWork*len(key))
	if err != nil || kv == nil || kv.Session != ses.Id {
		return err
	}
	kv.Session = ""
	if ses.Behavior == uint32(command.SessionCreate_DELETE) {
		err = kvRemove(tx, stored, kv)
	} else {
		tx.work.add(0, length)
		err = kvSetHead(tx, stored, kv)
	}
	if err != nil || ses.LockDelay == 0 {
		return err
	}
	return startDelay(tx, key, ses.LockDelay, "")
}

// resultOf returns a Result without details.
func resultOf(tx *entryTx, code command.Result_Code) *command.Result {
	return &command.Result{Code: code, Index: tx.Index(), Succeeded: code == command.Result_OK}
}
