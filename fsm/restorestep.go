package fsm

import (
	"fmt"
	"math"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A restore has steps. The backup's file goes through the log in pieces, which are
// stored as records, so that every replica has them. The COMMIT (restorecommit.go)
// replaces the state by the backup.

// applyRestore applies every step except the COMMIT, which FSM.split handles.
func applyRestore(tx *entryTx, m *command.Restore) (*command.Result, error) {
	res := resultOf(tx, command.Result_OK)
	current := new(record.Restore)
	if _, err := tx.read(keys.RestoreKey(), current); err != nil {
		return nil, err
	}
	switch m.Step {
	case command.Restore_BEGIN:
		if current.Id == m.Id {
			return res, nil // the step was applied before
		}
		if err := forgetPieces(tx); err != nil {
			return nil, err
		}
		return res, setRecord(tx, keys.RestoreKey(), &record.Restore{Id: m.Id, Node: m.Node})
	case command.Restore_CHUNK:
		switch {
		case current.Id != m.Id || m.Seq > current.Chunks:
			return restoreLost(res), nil
		case m.Seq < current.Chunks:
			return res, nil // the step was applied before
		}
		tx.Set(keys.RestoreChunkKey(m.Seq), m.Data)
		current.Chunks++
		return res, setRecord(tx, keys.RestoreKey(), current)
	case command.Restore_ABORT:
		if current.Id != m.Id {
			return res, nil
		}
		tx.Delete(keys.RestoreKey())
		return res, forgetPieces(tx)
	default:
		return nil, fmt.Errorf("%w: restore step %d", command.ErrUndecodable, m.Step)
	}
}

func forgetPieces(tx *entryTx) error {
	pieces, err := keysUnder(tx, keys.RestoreChunkPrefix(), math.MaxUint64)
	for _, stored := range pieces {
		tx.Delete(stored)
	}
	return err
}

func restoreLost(res *command.Result) *command.Result {
	res.Code, res.Succeeded = command.Result_RESTORE_LOST, false
	return res
}

// withoutPieces removes the changes of a restore's pieces, which cannot be watched. It
// reuses changes.
func withoutPieces(changes []history.Change) []history.Change {
	kept := changes[:0]
	for _, c := range changes {
		if !keys.OfRestore(c.Key) {
			kept = append(kept, c)
		}
	}
	return kept
}
