package fsm

import (
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// withinQuota makes a handler that charges the writes of h to the registry. It undoes and refuses
// an entry that makes the registry grow beyond the quota in the entry's header.
func withinQuota(h handler) handler {
	return func(tx *entryTx, payload []byte) (*command.Result, error) {
		res, err := h(tx, payload)
		if err != nil {
			return nil, err
		}
		grownTo, err := tx.ChargeRegistry()
		if err != nil || tx.quota == 0 || uint64(grownTo) <= tx.quota+tx.reserve {
			return res, err
		}
		tx.Rollback()
		return &command.Result{Code: command.Result_REGISTRY_FULL, Index: tx.Index(), Limit: tx.quota}, nil
	}
}

// fitOutput returns the output to store for a check. A result is never refused, so its output is
// cut to a length that costs nothing when space is short. Outputs stop at nine tenths of the quota,
// which leaves the rest to registrations.
func fitOutput(tx *entryTx, output string) (string, error) {
	if tx.quota == 0 || len(output) <= keys.FreeOutput {
		return output, nil
	}
	used, err := mvcc.RegistryBytes(tx)
	tx.outputs += uint64(len(output))
	if uint64(used)+tx.outputs > command.AlmostFull(tx.quota) {
		output = command.CutText(output, keys.FreeOutput)
	}
	return output, err
}
