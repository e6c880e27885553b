package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// applyTick advances the state's time to the entry's stamp, if that is later, and ends the records
// that are due by then, the earliest first, at most command.MaxExpiriesPerTick records. Its effects
// are ordinary changes at its index.
//
// The time record says up to which time the index of deadlines is empty (swept). New deadlines are
// after the state's time, which is never before swept. So the index stays empty up to there, and
// the search starts after it.
func applyTick(tx *entryTx, _ *command.Tick) (*command.Result, error) {
	t, err := tx.timeRecord()
	if err != nil {
		return nil, err
	}
	before, swept := t.Now, t.Swept
	t.Now = max(t.Now, tx.stamp)
	due, err := tx.Due(t.Swept+1, t.Now, command.MaxExpiriesPerTick+1)
	if err != nil {
		return nil, fmt.Errorf("reading due deadlines: %w", err)
	}
	res := resultOf(tx, command.Result_OK)
	t.Swept = t.Now
	for i, work := 0, 0; i < len(due); i++ {
		if work >= command.MaxExpiriesPerTick || tx.spent() {
			res.More, t.Swept = true, due[i].Deadline-1
			break
		}
		cost, ended, err := endDue(tx, due[i], t.Now)
		if err != nil {
			return nil, fmt.Errorf("ending %q: %w", due[i].Subject, err)
		}
		work += cost
		if ended {
			res.Count++
		}
		if tx.work.unfinished {
			res.More, t.Swept = true, due[i].Deadline-1
			break
		}
	}
	if t.Now == before && t.Swept == swept {
		return res, nil
	}
	return res, tx.SetTime(t)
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
