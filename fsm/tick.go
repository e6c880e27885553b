package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// A tick is the entry that expires records. The leader proposes one when a deadline has passed.
//
// The state has an index of all deadlines, which consists of two queues in the order of time: one
// for users' keys, and one for everything else. An item of a queue has a deadline and a subject,
// which is the stored key of what expires. Keys and tokens have their deadline in their own record.
// Sessions, instances and checks have it in a separate record, their lease.

// applyTick advances the state's time to the entry's stamp, if that is later, and ends the records
// that are due by then, at most command.MaxExpiriesPerTick. Leases go before keys, and within each
// queue the earliest goes first. Its effects are ordinary changes at its index.
//
// Each removed item leaves a tombstone in the engine. So that later ticks need not step over these,
// the time record says up to which time each queue is empty (DueQueue.Swept), and the search starts
// after that time. It misses nothing: that time is never after the state's time, and each new
// deadline is after the state's time.
func applyTick(tx *entryTx, _ *command.Tick) (*command.Result, error) {
	tx.author = command.AuthorExpiry
	clock, err := tx.timeRecord()
	if err != nil {
		return nil, err
	}
	changed := tx.stamp.Cluster > clock.Now
	clock.Now = max(clock.Now, tx.stamp.Cluster)
	t := tick{tx: tx, now: clock.Now, left: command.MaxExpiriesPerTick, result: resultOf(tx, command.Result_OK)}
	for q := range keys.DueQueues {
		before := *q.Swept(clock)
		emptyUpTo, err := t.expireQueue(q, before)
		if err != nil {
			return nil, err
		}
		*q.Swept(clock) = emptyUpTo
		changed = changed || emptyUpTo != before
	}
	if !changed {
		return t.result, nil // the stored time record is still right
	}
	return t.result, tx.SetTime(clock)
}

// tick is a Tick that is being applied.
type tick struct {
	tx     *entryTx
	now    int64
	left   int // how many more records it may change
	result *command.Result
}

// expireQueue ends the due records of a queue that is empty up to the time after. It returns the
// time up to which the queue is empty then.
//
// That is usually t.now. But suppose that 1,500 keys have the deadline 110 s, and nothing else is
// due. A tick at 111 s removes 1,024 of them, sets Result.More, and returns 110 s minus 1 ns. So
// the next tick searches from 110 s, and finds the other 476.
func (t *tick) expireQueue(q keys.DueQueue, after int64) (emptyUpTo int64, err error) {
	limit := max(t.left, 0) + 1 // the extra item shows whether work remains
	all, err := t.tx.Due(q, after+1, t.now, limit)
	if err != nil {
		return 0, fmt.Errorf("reading due deadlines: %w", err)
	}
	for _, due := range all {
		if t.left <= 0 || t.tx.atWorkLimit() {
			t.result.More = true
			return due.Deadline - 1, nil
		}
		cost, ended, err := endDue(t.tx, due, t.now)
		if err != nil {
			return 0, fmt.Errorf("ending %q: %w", due.Subject, err)
		}
		t.left -= max(cost, 1)
		if ended {
			t.result.Count++
		}
		if t.tx.work.unfinished { // a session still holds keys, so its item stays for the next tick
			t.result.More = true
			return due.Deadline - 1, nil
		}
	}
	return t.now, nil
}

// endDue handles one item of a queue. cost is the number of records that it has changed, and ended
// says whether the item counts as an expiry in the tick's result.
func endDue(tx *entryTx, due mvcc.Due, now int64) (cost int, ended bool, err error) {
	subject, ok := keys.ParseSubject(due.Subject)
	if !ok {
		return 0, false, fmt.Errorf("%w: unknown subject", command.ErrUndecodable)
	}
	switch {
	case subject.Key != nil:
		return endDueKey(tx, due)
	case subject.IdempotencyQueue: // one item stands for all stored results
		cost, err := expireResults(tx, due, now)
		return cost, false, err
	case subject.Token != "":
		return endDueToken(tx, due, subject.Token)
	}
	return endDueLease(tx, due, subject, now)
}

// endDueLease is endDue for a subject with a lease. It ends the subject, unless it was renewed.
//
// A renewal writes only the lease, to keep heartbeats cheap. If it extends a lease from 110 s to
// 115 s, the item stays at 110 s (Lease.Indexed), and the tick that reaches it moves it to 115 s.
func endDueLease(tx *entryTx, due mvcc.Due, subject keys.Subject, now int64) (cost int, ended bool, err error) {
	lease, found, err := tx.Lease(due.Subject)
	switch {
	case err != nil:
		return 0, false, err
	case !found || lease.Indexed != due.Deadline:
		// The item is outdated: this tick has removed or replaced the lease meanwhile.
		tx.DropDue(due.Deadline, due.Subject)
		return 1, false, nil
	case lease.Deadline > now: // renewed
		tx.work.add(0, len(lease.GetOutput()))
		return 1, false, tx.MoveLease(due.Subject, lease)
	}
	switch {
	case subject.Session != "":
		ses, found, err := readSession(tx, subject.Session)
		if err != nil {
			return 0, false, err
		}
		if !found {
			return 1, false, tx.DropLease(due.Subject)
		}
		cost := 1 + int(ses.Held)
		err = endSession(tx, ses)
		return cost, !tx.work.unfinished, err
	case subject.Check != "":
		return 1, true, expireCheck(tx, due.Subject, subject)
	case subject.Service != "":
		return 1, true, expireService(tx, subject.Service, subject.Instance)
	}
	// The other subjects are markers: leases without another record, which note a fact for some
	// time. The fact is a lock delay, an expired instance, or the revocation of a token's name.
	return 1, true, tx.DropLease(due.Subject)
}

// endDueKey is endDue for a user's key.
func endDueKey(tx *entryTx, due mvcc.Due) (cost int, ended bool, err error) {
	kv, _, err := readHead(tx, due.Subject)
	if err != nil {
		return 0, false, err
	}
	if kv == nil || kv.Deadline != due.Deadline {
		tx.DropDue(due.Deadline, due.Subject) // the item is outdated, so nothing expires
		return 1, false, nil
	}
	tx.work.add(0, keyWork*len(due.Subject))
	if kv.Session != "" {
		key, _ := keys.UserKey(due.Subject)
		if err := delayExpiredLock(tx, key, kv.Session); err != nil {
			return 0, false, err
		}
	}
	return 1, true, kvRemove(tx, due.Subject, kv)
}
