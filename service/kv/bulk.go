package kv

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Reader serves independent gets from one state. It must be closed.
type Reader struct {
	caller *request.Caller
	view   request.View
}

// OpenReader opens the state that o selects; it never blocks. Like a single get, it does not wait
// behind lists.
func (k *KV) OpenReader(ctx context.Context, c *request.Caller, o request.ReadOptions) (*Reader, error) {
	o.Wait = 0
	view, _, err := request.ReadUnfiltered(ctx, k.backend, c, o, nil)
	if err != nil {
		return nil, err
	}
	return &Reader{c, view}, nil
}

// Get reads a key, for which the caller needs read permission. Errors: ErrKeyNotFound, and
// too_large for a value above wire.MaxBulkValue.
func (r *Reader) Get(key []byte) (*record.KV, error) {
	if err := request.Check(r.caller, permission.OnNamed(acl.Keys, acl.Read).For(key)); err != nil {
		return nil, err
	}
	entry, err := r.view.KV(key)
	if len(entry.GetValue()) > wire.MaxBulkValue {
		refusal := apierror.TooLarge("value", wire.MaxBulkValue)
		refusal.Text += ": read it with GET /kv/KEY"
		return nil, refusal
	}
	return entry, err
}

// Close releases the state.
func (r *Reader) Close() { r.view.Close() }

// Write is one of the independent writes of a request.
type Write struct {
	// Caller has inherited from the caller of the request, and has the write's idempotency key.
	Caller *request.Caller
	// Op is a set, a delete or an add. If it is nil, the write is Txn.
	Op *Op
	// Txn is the command of the write's own route. WriteEach sets it for an Op.
	Txn *Txn
	// WriteEach sets either Err, or Result for an Op, or TxnResult.
	Result    *OpResult
	TxnResult *TxnResult
	Err       error
}

// WriteEach applies independent writes in any order. Each has the permission check, the result and
// the errors of Put, Delete, Add or Txn. Writes that cannot fail in the state machine share one log
// entry. Each other write has its own entry, so its condition and its idempotency key work as they
// do alone. The position of c becomes that of the last entry.
func (k *KV) WriteEach(ctx context.Context, c *request.Caller, writes []*Write) {
	var running sync.WaitGroup
	shared := make([]*Write, 0, len(writes))
	// An entry stores one version of a key, so a second write in it would hide the first from
	// watches and the history.
	sharedKeys := make(map[string]bool, len(writes))
	for _, w := range writes {
		w.Err = k.admit(w)
		switch {
		case w.Err != nil:
		case w.mayShare() && !sharedKeys[string(w.Op.Key)]:
			sharedKeys[string(w.Op.Key)] = true
			shared = append(shared, w)
		default:
			running.Go(func() { k.proposeAlone(ctx, w) })
		}
	}
	decided := k.proposeTogether(ctx, c, shared)
	if !decided {
		for _, w := range shared {
			running.Go(func() { k.proposeAlone(ctx, w) })
		}
	}
	running.Wait()
	for _, w := range writes {
		request.AdoptIfLater(c, w.Caller)
	}
}

// admit returns an error if the write must not be proposed.
func (k *KV) admit(w *Write) error {
	if w.Op != nil {
		w.Txn = &Txn{Then: []*Op{w.Op}}
	}
	if err := checkNotEmpty(w.Txn); err != nil {
		return err
	}
	if request.ReadsValues(w.Txn) { // each would need the memory of the largest possible result
		return apierror.BadRequest("a transaction with a get cannot share a request: send it to POST /txn")
	}
	request.NoteNames(w.Caller, w.Txn)
	return request.Admit(k.backend, w.Caller, w.Txn)
}

func (w *Write) mayShare() bool {
	unconditional := w.Op != nil && w.Op.Cas == nil && w.Op.Kind != OpAdd && w.Caller.IdempotencyKey == ""
	return unconditional && len(w.Op.Value) <= wire.MaxBulkValue && !request.OmitsNames(w.Caller)
}

// propose returns a panic as an error. Otherwise it would end the process, or end the request while
// other writes still use it and have no line in the audit log.
func (k *KV) propose(ctx context.Context, c *request.Caller, txn *Txn) (res *TxnResult, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("write panicked: %v\n%s", p, debug.Stack())
		}
	}()
	return request.Propose(ctx, k.backend, c, txn)
}

func (k *KV) proposeAlone(ctx context.Context, w *Write) {
	res, err := k.propose(ctx, w.Caller, w.Txn)
	switch {
	case w.Op == nil:
		w.TxnResult = res
		w.Err = withFailedOp(ctx, res, err)
	case err != nil:
		w.Err = err
	default:
		w.Result = res.Results[0]
	}
}

// proposeTogether proposes writes as one transaction, and sets their outcomes. It returns false if
// the transaction was refused without effect, and one write may be the reason.
func (k *KV) proposeTogether(ctx context.Context, c *request.Caller, writes []*Write) (decided bool) {
	if len(writes) == 0 {
		return true
	}
	txn := &Txn{Then: make([]*Op, len(writes))}
	for i, w := range writes {
		txn.Then[i] = w.Op
	}
	res, err := k.propose(ctx, c, txn)
	if err != nil && mayConcernOneWrite(ctx, err) {
		return false
	}
	for i, w := range writes {
		w.Err = err
		if err == nil {
			w.Result = res.Results[i]
			request.AdoptIfLater(w.Caller, c)
		}
	}
	return true
}

// mayConcernOneWrite reports whether other writes of a refused transaction may succeed alone. For
// example, a full disk still allows deletes, and a key with too many versions is overloaded.
func mayConcernOneWrite(ctx context.Context, err error) bool {
	if errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return false
	}
	// A second wait in the queue would outlast the client's timeout, and make the outcome unknown.
	if errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return false
	}
	switch apierror.Of(ctx, err).Code {
	case "bad_request", "too_large", "unauthenticated", "forbidden", "overloaded", "disk_full":
		return true
	}
	return false
}
