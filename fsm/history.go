package fsm

import "github.com/neogan74/konsul/fsm/command"

// applyHistoryDrop begins a new history at this entry. Its index stays in the state, so a member
// that catches up from a snapshot drops its history too.
func applyHistoryDrop(tx *entryTx, _ *command.HistoryDrop) (*command.Result, error) {
	tx.droppedAt = tx.Index()
	return resultOf(tx, command.Result_OK), nil
}
