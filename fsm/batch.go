package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyBatch applies the commands of a batch in order. If an expectation does not hold or a command
// is refused, the entry has no effect.
func applyBatch(tx *entryTx, m *command.Batch) (*command.Result, error) {
	res := &command.Result{Index: tx.Index()}
	if m.UseReserve {
		tx.reserve = tx.quota / 16
	}
	for i, e := range m.Expect {
		at, err := modifyIndex(tx, e)
		if err != nil {
			return nil, err
		}
		if at != e.ModifyIndex {
			res.Code = command.Result_CAS_CONFLICT
			res.FailedOp = uint32(i)
			res.ModifyIndex = at
			res.Exists = at != 0
			return res, nil
		}
	}
	for i, p := range m.Parts {
		part, err := applyPart(tx, p)
		if err != nil {
			return nil, fmt.Errorf("part %d: %w", i, err)
		}
		res.Parts = append(res.Parts, part)
		if part.Code == command.Result_OK && !part.Succeeded { // the comparisons of a transaction do not hold
			tx.Rollback()
			res.Code, res.FailedOp = command.Result_CAS_CONFLICT, uint32(i)
			return res, nil
		}
		if part.Code != command.Result_OK {
			tx.Rollback()
			res.Code, res.FailedOp = part.Code, uint32(i)
			return res, nil
		}
	}
	res.Succeeded = true
	return res, nil
}

func applyPart(tx *entryTx, p *command.Part) (*command.Result, error) {
	switch {
	case p.Txn != nil:
		return applyTxn(tx, p.Txn)
	case p.ServiceSet != nil:
		return applyServiceSet(tx, p.ServiceSet)
	case p.ServiceDelete != nil:
		return applyServiceDelete(tx, p.ServiceDelete)
	case p.CheckSet != nil:
		return applyCheckSet(tx, p.CheckSet)
	case p.CheckDelete != nil:
		return applyCheckDelete(tx, p.CheckDelete)
	case p.CheckUpdate != nil:
		return applyCheckUpdate(tx, p.CheckUpdate)
	case p.NodeSet != nil:
		return applyNodeSet(tx, p.NodeSet)
	case p.NodeDelete != nil:
		return applyNodeDelete(tx, p.NodeDelete)
	}
	return nil, fmt.Errorf("%w: a part without a command", command.ErrUndecodable)
}

// modifyIndex returns the modify index of the record that an expectation names; 0 if there is none.
func modifyIndex(tx *entryTx, e *command.Expect) (uint64, error) {
	switch {
	case e.Service != "":
		s, _, err := readService(tx, e.Service, e.Instance)
		return s.GetModifyIndex(), err
	case e.Check != "":
		c := new(record.Check)
		_, err := tx.read(keys.NodeCheckKey(e.Node, e.Check), c)
		return c.ModifyIndex, err
	}
	n, _, err := readNode(tx, e.Node)
	return n.GetModifyIndex(), err
}
