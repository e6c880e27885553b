package fsm

import (
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// withinQuota makes a handler that charges the writes of h to the registry. It undoes and refuses
// an entry that does not fit the quota in the entry's header.
func withinQuota(h handler) handler {
	return func(tx *entryTx, payload []byte) (*command.Result, error) {
		res, err := h(tx, payload)
		if err != nil {
			return nil, err
		}
		grown, err := tx.ChargeRegistry()
		if err != nil || fits(tx, grown) {
			return res, err
		}
		tx.Rollback()
		return &command.Result{Code: command.Result_REGISTRY_FULL, Index: tx.Index(), Limit: tx.quota}, nil
	}
}

// fits reports whether the growth that an entry has caused is allowed. Up to the quota any owner
// may grow. Beyond it there is a reserve of an eighth for small owners, so that the owner that has
// filled the quota does not lock them out.
//
// Two kinds of entries could still use up the reserve, so they get only a part of it. Maintenance,
// which even the largest service may enter, gets the first half (tx.reserve). Nodes get three
// quarters, because the token of a fleet can create any number of small ones.
func fits(tx *entryTx, grown mvcc.Growth) bool {
	if tx.quota == 0 || uint64(grown.Total) <= tx.quota+tx.reserve {
		return true
	}
	reserve := int64(tx.quota / 8)
	free := int64(tx.quota) + reserve - grown.Total
	if grown.Node > 0 && !fair.MayGrow(grown.Node, free-reserve/4) {
		return false
	}
	return fair.MayGrow(grown.Service, free)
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
