package fsm

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// applyTxn applies every change of keys, from a single put to a transaction. The
// compares read the state before the entry, then the operations of one branch run in
// order. If an operation is refused, for example by its cas, no key changes.
func applyTxn(tx *entryTx, txn *command.Txn) (*command.Result, error) {
	holds, failed, err := compareAll(tx, txn.Compare)
	if err != nil {
		return nil, err
	}
	if tx.overByteLimit() {
		return refuseTooLarge(tx, 0, holds), nil
	}
	tx.message = cmp.Or(tx.message, txn.Message)
	tx.undoes = cmp.Or(tx.undoes, txn.Undoes)
	if txn.IsPart() {
		tx.change, tx.more = cmp.Or(txn.Change, tx.Index()), txn.More
	}
	guards, ops := txn.Compare, txn.Then
	if !holds {
		guards, ops = nil, txn.Else
	}
	if err := delayDeletedLocks(tx, guards, ops); err != nil {
		return nil, fmt.Errorf("starting lock delays: %w", err)
	}
	res := newResult(len(ops))
	res.Index = tx.Index()
	res.Succeeded = holds
	res.FailedCompare = uint32(failed)
	returned := 0
	for i, op := range ops {
		out := res.Results[i]
		refusal, err := applyOp(tx, op, out)
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
		if refusal != nil {
			refusal, err = refuse(tx, refusal, i, op.Key, holds)
			if err == nil && refusal.Code == command.Result_NOT_HOLDER && len(ops) == 1 {
				err = endOwnDelay(tx, op.Key, op.Session) // the former holder has stopped
			}
			return refusal, err
		}
		returned += len(out.Value) + len(out.Session) + len(out.Author)
		if returned > command.MaxResultBytes {
			tx.Rollback()
			return &command.Result{
				Code:      command.Result_RESULT_TOO_LARGE,
				Index:     tx.Index(),
				Succeeded: holds,
				FailedOp:  uint32(i),
			}, nil
		}
		if tx.overByteLimit() {
			return refuseTooLarge(tx, i, holds), nil
		}
	}
	return res, nil
}

// refuseTooLarge undoes a transaction that compares or rewrites more bytes than it may.
func refuseTooLarge(tx *entryTx, op int, holds bool) *command.Result {
	tx.Rollback()
	return &command.Result{
		Code:      command.Result_RESULT_TOO_LARGE,
		Index:     tx.Index(),
		Succeeded: holds,
		FailedOp:  uint32(op),
		Limit:     command.MaxStoredBytes,
	}
}

// applyOp runs one operation and fills in its result. If a condition of the operation
// does not hold, it returns a Result with the reason, which refuse completes.
func applyOp(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	switch op.Kind {
	case command.Op_SET:
		return kvSet(tx, op, out)
	case command.Op_GET:
		return nil, kvGet(tx, op, out)
	case command.Op_DELETE:
		return kvDelete(tx, op, out)
	case command.Op_DELETE_PREFIX:
		return nil, kvDeletePrefix(tx, op, out)
	case command.Op_ACQUIRE:
		return kvAcquire(tx, op, out)
	case command.Op_RELEASE:
		return kvRelease(tx, op, out)
	case command.Op_ADD:
		return kvAdd(tx, op, out)
	default:
		return nil, fmt.Errorf("%w: operation kind %d", command.ErrUndecodable, op.Kind)
	}
}

// refused returns the refusal of an operation.
func refused(code command.Result_Code) (*command.Result, error) {
	return &command.Result{Code: code}, nil
}

// refuse undoes the entry and reports the key's state as it is then, without the
// transaction's own earlier operations.
func refuse(tx *entryTx, res *command.Result, op int, key []byte, holds bool) (*command.Result, error) {
	tx.Rollback()
	res.Index = tx.Index()
	res.Succeeded = holds
	res.FailedOp = uint32(op)
	kv, _, err := readHead(tx, keys.KVKey(key))
	if err != nil {
		return nil, err
	}
	res.ModifyIndex, res.Exists = kv.GetModifyIndex(), kv != nil
	return res, nil
}

// newResult returns a Result with n empty operation results. It needs one
// allocation for one operation, as nearly all entries have, and three for more.
func newResult(n int) *command.Result {
	if n == 1 {
		one := new(struct {
			res  command.Result
			op   command.OpResult
			list [1]*command.OpResult
		})
		one.list[0] = &one.op
		one.res.Results = one.list[:]
		return &one.res
	}
	res := new(command.Result)
	if n > 0 {
		all := make([]command.OpResult, n)
		res.Results = make([]*command.OpResult, n)
		for i := range all {
			res.Results[i] = &all[i]
		}
	}
	return res
}

// compareAll reports whether all compares hold, and otherwise the position of the first that fails.
func compareAll(tx *entryTx, compares []*command.Compare) (all bool, failed int, err error) {
	for i, c := range compares {
		holds, err := compare(tx, c)
		if err != nil {
			return false, 0, fmt.Errorf("compare %d: %w", i, err)
		}
		if !holds {
			return false, i, nil
		}
	}
	return true, 0, nil
}

// compare evaluates one condition. A missing key has the indexes 0 and no
// value: of the comparisons of its value only "not equal" holds.
func compare(tx *entryTx, c *command.Compare) (bool, error) {
	kv, length, err := readHead(tx, keys.KVKey(c.Key))
	if err != nil {
		return false, err
	}
	found := kv != nil
	switch c.Target {
	case command.Compare_VALUE:
		equality := c.Operator == command.Compare_EQUAL || c.Operator == command.Compare_NOT_EQUAL
		// Values of different lengths are unequal, so the stored value need not be read.
		decidedByLength := equality && length != len(c.Value)
		if !found || decidedByLength {
			return c.Operator == command.Compare_NOT_EQUAL, checkOperator(c.Operator)
		}
		tx.work.add(0, length)
		if tx.overByteLimit() {
			return false, nil // the transaction is refused
		}
		kv, err = readKV(tx, keys.KVKey(c.Key))
		if err != nil {
			return false, err
		}
		return ordered(c.Operator, bytes.Compare(kv.GetValue(), c.Value))
	case command.Compare_MODIFY_INDEX:
		return ordered(c.Operator, cmp.Compare(kv.GetModifyIndex(), c.Number))
	case command.Compare_CREATE_INDEX:
		return ordered(c.Operator, cmp.Compare(kv.GetCreateIndex(), c.Number))
	case command.Compare_SESSION:
		holder, err := liveHolder(tx, kv)
		if err != nil {
			return false, err
		}
		return ordered(c.Operator, bytes.Compare([]byte(holder), c.Value))
	case command.Compare_LOCK_INDEX:
		token, err := validToken(tx, c.Key, kv)
		if err != nil {
			return false, err
		}
		return ordered(c.Operator, cmp.Compare(token, c.Number))
	case command.Compare_EXISTS:
		switch c.Operator {
		case command.Compare_EQUAL:
			return found == c.Exists, nil
		case command.Compare_NOT_EQUAL:
			return found != c.Exists, nil
		}
		return false, fmt.Errorf("%w: operator %d for exists", command.ErrUndecodable, c.Operator)
	default:
		return false, fmt.Errorf("%w: compare target %d", command.ErrUndecodable, c.Target)
	}
}

// ordered reports whether "a operator b" holds; sign is the result of comparing
// a with b.
func ordered(op command.Compare_Operator, sign int) (bool, error) {
	switch op {
	case command.Compare_EQUAL:
		return sign == 0, nil
	case command.Compare_NOT_EQUAL:
		return sign != 0, nil
	case command.Compare_LESS:
		return sign < 0, nil
	case command.Compare_GREATER:
		return sign > 0, nil
	default:
		return false, checkOperator(op)
	}
}

func checkOperator(op command.Compare_Operator) error {
	if op < command.Compare_EQUAL || op > command.Compare_GREATER {
		return fmt.Errorf("%w: compare operator %d", command.ErrUndecodable, op)
	}
	return nil
}
