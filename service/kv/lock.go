package kv

import (
	"cmp"
	"context"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

const (
	// maxWaitingValue bounds the value of an acquisition that waits. Larger values would hold the
	// client's share of the memory for minutes.
	maxWaitingValue = 4 << 10
	// minTurnWait lets even the shortest wait reach the leader's queue.
	minTurnWait = 250 * time.Millisecond
)

// acquisition is one request for a lock.
type acquisition struct {
	kv  *KV
	c   *request.Caller
	txn *Txn
	op  *Op // the only operation of txn
}

// acquire proposes an acquisition, unless a read shows that it would be refused. Such a refusal
// changes nothing, so it is linearizable at the index of the read.
func (k *KV) acquire(ctx context.Context, c *request.Caller, p *Put, txn *Txn) (*TxnResult, error) {
	switch {
	case p.Queued && p.CAS.Given:
		return nil, apierror.BadRequest("remove cas or wait: an acquisition that waits cannot compare the index")
	case p.Queued && c.IdempotencyKey != "":
		return nil, apierror.BadRequest("remove the Idempotency-Key header: " +
			"an acquisition that waits is safe to repeat")
	case p.Queued && len(p.Value) > maxWaitingValue:
		return nil, apierror.TooLarge("the value of an acquisition that waits is", maxWaitingValue)
	case p.KeepValue && (!p.Queued || len(p.Value) > 0 || p.Flags != 0 || p.TTL != 0):
		return nil, apierror.BadRequest("with keep_value, set wait and remove value, flags and ttl")
	case p.CAS.Given || c.IdempotencyKey != "": // only the log has the first result of an idempotency key
		return k.applyTxn(ctx, c, txn)
	}
	request.NoteNames(c, txn)
	if err := request.Require(c, permission.OnNamed(acl.Keys, acl.Write).For(p.Key)); err != nil {
		return nil, err
	}
	if err := request.Admit(k.backend, c, txn); err != nil {
		return nil, err
	}
	if err := command.Validate(command.Type_TYPE_TXN, txn); err != nil {
		return nil, err
	}
	a := acquisition{kv: k, c: c, txn: txn, op: txn.Then[0]}
	if p.Queued {
		return a.queue(ctx, p.Wait, p.KeepValue)
	}
	return a.try(ctx)
}

// try is an acquisition that does not wait. Clients that watch a key all see it free at the same
// time. So a node proposes one acquisition of a key at a time, and the others read its result.
func (a acquisition) try(ctx context.Context) (*TxnResult, error) {
	ctx, cancel := context.WithTimeout(ctx, a.kv.backend.Config().WriteTimeout)
	defer cancel()
	// The stale read only saves the request to the leader if the key is free.
	local, err := a.read(ctx, raftstore.Stale)
	key := string(a.op.Key)
	done := make(chan struct{})
	defer close(done)
	for check := err == nil && local.Taken(); ; check = true {
		if check {
			state, err := a.read(ctx, raftstore.Linearizable)
			if err != nil {
				return nil, err
			}
			if refusal := state.Refusal(a.c.Identity()); refusal != nil {
				return request.Conclude(a.kv.backend, a.c, a.txn, refusal)
			}
		}
		other, busy := a.kv.attempts.LoadOrStore(key, done)
		if !busy {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, errLockBusy
		}
	}
	defer a.kv.attempts.Delete(key)
	return request.Propose(ctx, a.kv.backend, a.c, a.txn)
}

var errLockBusy = apierror.Overloaded("nothing was applied: " +
	"other acquisitions of this key were ahead until the time limit; try again")

// queue acquires the key at the session's turn. After wait it returns the reason why the key is
// taken. It continues to wait while the key is free, because the queue then advances.
func (a acquisition) queue(ctx context.Context, wait time.Duration, keepValue bool) (*TxnResult, error) {
	end := time.Now().Add(wait)
	// The session of another owner must not enter the queue, because its turn would hold up the
	// others.
	local, err := a.read(ctx, raftstore.Stale)
	forbidden := err == nil && local.Forbids(a.c.Identity())
	for check := wait == 0 || forbidden; time.Since(end) < a.kv.backend.Config().WriteTimeout; check = true {
		if check { // the read also ends the wait on a node that has no leader
			state, err := a.read(ctx, raftstore.Linearizable)
			if err != nil {
				return nil, err
			}
			mayWait := time.Until(end) > 0 && !state.Forbids(a.c.Identity())
			if refusal := state.Refusal(a.c.Identity()); refusal != nil && !mayWait {
				return request.Conclude(a.kv.backend, a.c, a.txn, refusal)
			}
		}
		turn, err := a.awaitTurn(ctx, max(time.Until(end), minTurnWait))
		if turn && err == nil && keepValue {
			err = a.copyValue(ctx)
		}
		if err != nil {
			return nil, err
		}
		if !turn {
			continue
		}
		res, err := request.Propose(ctx, a.kv.backend, a.c, a.txn)
		switch res.GetCode() {
		case command.Result_LOCK_HELD, command.Result_LOCK_DELAY, command.Result_CAS_CONFLICT: // try again
		default:
			return res, err
		}
	}
	return nil, errLockBusy
}

// awaitTurn waits in the leader's queue like a blocking read, and then admits the write again.
func (a acquisition) awaitTurn(ctx context.Context, wait time.Duration) (turn bool, err error) {
	var refused error
	_, err = request.Block(ctx, a.c, wait, func(ctx context.Context) error {
		turn, refused = a.kv.node.AwaitLock(ctx, a.op.Key, a.op.Session)
		return ctx.Err()
	})
	if err := cmp.Or(refused, err); err != nil {
		return false, err
	}
	if err := request.Recheck(a.c); err != nil {
		return false, err
	}
	return turn, request.Admit(a.kv.backend, a.c, a.txn)
}

// copyValue makes the operation write the key's current value, flags and TTL, on the condition that
// the key does not change in between.
func (a acquisition) copyValue(ctx context.Context) error {
	state, err := a.read(ctx, raftstore.Linearizable)
	if err != nil {
		return err
	}
	op, kv := a.op, state.KV
	op.Value = kv.GetValue()
	op.Flags = kv.GetFlags()
	op.Cas = new(kv.GetModifyIndex())
	op.Ttl = 0
	if kv.GetDeadline() != 0 {
		op.Ttl = max(kv.Deadline-a.kv.node.ClusterTime(), int64(command.MinTTL))
	}
	return nil
}

func (a acquisition) read(ctx context.Context, c raftstore.Consistency) (fsm.LockState, error) {
	ctx, cancel := context.WithTimeout(ctx, a.kv.backend.Config().ReadTimeout)
	defer cancel()
	state, err := a.kv.node.ReadLock(ctx, c, a.op.Key, a.op.Session)
	if err == nil && c == raftstore.Linearizable { // the client may get this state in a refusal
		err = request.Recheck(a.c)
	}
	return state, err
}
