package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// applyTick advances the state's time to the entry's stamp, if that is later, and ends the records
// that are due by then, at most command.MaxExpiriesPerTick. Leases go before keys, and within each
// queue the earliest goes first. Its effects are ordinary changes at its index.
//
// The time record says up to which time each queue is empty (swept). New deadlines are after the
// state's time, which is never before swept. So the queue stays empty up to there, and the search
// starts after it.
func applyTick(tx *entryTx, _ *command.Tick) (*command.Result, error) {
	tx.author = command.AuthorExpiry
	t, err := tx.timeRecord()
	if err != nil {
		return nil, err
	}
	changed := tx.stamp.Cluster > t.Now
	t.Now = max(t.Now, tx.stamp.Cluster)
	run := tick{tx: tx, now: t.Now, left: command.MaxExpiriesPerTick, result: resultOf(tx, command.Result_OK)}
	for q := range keys.DueQueues {
		before := *q.Swept(t)
		swept, err := run.sweep(q, before)
		if err != nil {
			return nil, err
		}
		*q.Swept(t) = swept
		changed = changed || swept != before
	}
	if !changed {
		return run.result, nil
	}
	return run.result, tx.SetTime(t)
}

// tick is a Tick that is being applied.
type tick struct {
	tx     *entryTx
	now    int64
	left   int // how many more records it may change
	result *command.Result
}

// sweep ends the due records of a queue that is empty up to the time after. It returns the time up
// to which the queue is empty then.
func (t *tick) sweep(q keys.DueQueue, after int64) (swept int64, err error) {
	all, err := t.tx.Due(q, after+1, t.now, max(t.left, 0)+1)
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
		if t.tx.work.unfinished {
			t.result.More = true
			return due.Deadline - 1, nil
		}
	}
	return t.now, nil
}

// endDue handles one entry of the index of deadlines: it ends the subject, or moves
// the entry if the subject was renewed. cost is the number of records changed.
func endDue(tx *entryTx, due mvcc.Due, now int64) (cost int, ended bool, err error) {
	of, ok := keys.ParseSubject(due.Subject)
	if !ok {
		return 0, false, fmt.Errorf("%w: unknown subject", command.ErrUndecodable)
	}
	if of.Key != nil {
		return endDueKey(tx, due)
	}
	if of.IdempotencyQueue {
		cost, err := expireResults(tx, due, now)
		return cost, false, err
	}
	if of.Token != "" {
		return endDueToken(tx, due, of.Token)
	}
	lease, found, err := tx.Lease(due.Subject)
	switch {
	case err != nil:
		return 0, false, err
	case !found || lease.Indexed != due.Deadline:
		tx.DropDue(due.Deadline, due.Subject) // removed earlier in this tick
		return 1, false, nil
	case lease.Deadline > now:
		tx.work.add(0, len(lease.GetOutput()))
		return 1, false, tx.MoveLease(due.Subject, lease)
	}
	switch {
	case of.Session != "":
		ses, found, err := readSession(tx, of.Session)
		if err != nil {
			return 0, false, err
		}
		if !found {
			return 1, false, tx.DropLease(due.Subject)
		}
		cost := 1 + int(ses.Held)
		err = endSession(tx, ses)
		return cost, !tx.work.unfinished, err
	case of.Check != "":
		return 1, true, expireCheck(tx, due.Subject, of)
	case of.Service != "":
		return 1, true, expireService(tx, of.Service, of.Instance)
	}
	return 1, true, tx.DropLease(due.Subject) // a marker
}

func endDueKey(tx *entryTx, due mvcc.Due) (cost int, ended bool, err error) {
	kv, _, err := readHead(tx, due.Subject)
	if err != nil {
		return 0, false, err
	}
	if kv == nil || kv.Deadline != due.Deadline {
		tx.DropDue(due.Deadline, due.Subject) // removed earlier in this tick
		return 1, false, nil
	}
	tx.work.add(0, keyWork*len(due.Subject))
	return 1, true, kvRemove(tx, due.Subject, kv)
}
