package kv

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// The types of a transaction are those of the log entry, so that no operation is copied.
// fsm/command/command.proto describes their fields.
type (
	// Txn runs the operations of Then if every Compare holds, and otherwise those of Else.
	Txn = command.Txn
	// Compare is a condition on one key.
	Compare = command.Compare
	// CompareTarget is the property of a key that a Compare reads.
	CompareTarget = command.Compare_Target
	// CompareOperator is the relation that a Compare tests.
	CompareOperator = command.Compare_Operator
	// Op is an operation on one key or prefix.
	Op = command.Op
	// OpKind is the kind of an Op.
	OpKind = command.Op_Kind
	// OpResult is the result of an Op.
	OpResult = command.OpResult
	// TxnResult is the result of a Txn.
	TxnResult = command.Result
)

// The kinds of operations.
const (
	OpGet          = command.Op_GET
	OpSet          = command.Op_SET
	OpDelete       = command.Op_DELETE
	OpDeletePrefix = command.Op_DELETE_PREFIX
	OpAcquire      = command.Op_ACQUIRE
	OpRelease      = command.Op_RELEASE
	OpAdd          = command.Op_ADD
)

// The targets of a Compare.
const (
	CompareValue       = command.Compare_VALUE
	CompareModifyIndex = command.Compare_MODIFY_INDEX
	CompareCreateIndex = command.Compare_CREATE_INDEX
	CompareExists      = command.Compare_EXISTS
	CompareSession     = command.Compare_SESSION
	CompareLockIndex   = command.Compare_LOCK_INDEX
)

// The operators of a Compare.
const (
	Equal    = command.Compare_EQUAL
	NotEqual = command.Compare_NOT_EQUAL
	Less     = command.Compare_LESS
	Greater  = command.Compare_GREATER
)

// Txn applies a transaction as one log entry, which is durable on a majority when Txn returns. The
// caller needs read permission for each key that it compares or gets, and write permission for all
// others, in both branches. To compare a holder, it needs write permission for sessions. The result
// has one OpResult for each operation of the branch that ran.
//
// If an operation is refused, nothing is applied. Txn then returns a result with FailedOp, and an
// error that has the same number as "op".
func (k *KV) Txn(ctx context.Context, c *request.Caller, txn *Txn) (*TxnResult, error) {
	if err := checkNotEmpty(txn); err != nil {
		return nil, err
	}
	if err := request.ExpectValues(c, txn); err != nil {
		return nil, err
	}
	res, err := k.applyTxn(ctx, c, txn)
	return res, withFailedOp(ctx, res, err)
}

func checkNotEmpty(txn *Txn) error {
	if txn.Len() == 0 {
		return apierror.BadRequest("the transaction is empty")
	}
	return nil
}

// withFailedOp adds the number of the refused operation to the error of a transaction.
func withFailedOp(ctx context.Context, res *TxnResult, err error) error {
	switch res.GetCode() {
	case command.Result_CAS_CONFLICT, command.Result_RESULT_TOO_LARGE, command.Result_LIMIT,
		command.Result_LOCK_HELD, command.Result_LOCK_DELAY,
		command.Result_NOT_OWNER, command.Result_NOT_HOLDER, command.Result_SESSION_NOT_FOUND,
		command.Result_NOT_INTEGER, command.Result_OVERFLOW:
		e := apierror.Of(ctx, err)
		e.Op = new(uint64(res.FailedOp))
		return e
	}
	return err
}

// applyTxn is request.Apply for a transaction. The node validates the limits of the command.
func (k *KV) applyTxn(ctx context.Context, c *request.Caller, txn *Txn) (*TxnResult, error) {
	res, err := request.Apply(ctx, k.backend, c, txn)
	if err == nil && len(res.Results) != len(txn.Branch(res)) {
		return nil, fmt.Errorf("%d results for %d operations", len(res.Results), len(txn.Branch(res)))
	}
	return res, err
}
