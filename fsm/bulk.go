package fsm

import (
	"fmt"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
)

// applyBulk applies independent transactions in order. A refusal undoes only its own transaction.
func applyBulk(tx *entryTx, m *command.Bulk) (*command.Result, error) {
	res := &command.Result{Index: tx.Index(), Succeeded: true, Parts: make([]*command.Result, len(m.Parts))}
	changes := 0
	for i, txn := range m.Parts {
		part, err := applyBulkPart(tx, txn)
		if err != nil {
			return nil, fmt.Errorf("part %d: %w", i, err)
		}
		res.Parts[i] = part
		if changedKeys(part, tx.Index()) {
			changes++
		}
	}
	tx.independent = changes > 1
	return res, nil
}

// changedKeys reports whether a part of the entry with this index has written or deleted a key.
func changedKeys(part *command.Result, index uint64) bool {
	return slices.ContainsFunc(part.Results, func(op *command.OpResult) bool {
		return op.ModifyIndex == index || op.Deleted > 0
	})
}

func applyBulkPart(tx *entryTx, txn *command.Txn) (*command.Result, error) {
	if txn.Len() == 0 {
		return refused(command.Result_SKIPPED)
	}
	tx.Savepoint()
	defer tx.ReleaseSavepoint()
	res, err := applyTxn(tx, txn)
	if err != nil {
		return nil, err
	}
	if res.Code == command.Result_RESULT_TOO_LARGE { // it may fit into an entry of its own
		return refused(command.Result_SKIPPED)
	}
	res.Index = 0
	return res, nil
}
