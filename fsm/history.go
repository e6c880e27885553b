package fsm

import (
	"bytes"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyHistoryDrop begins a new history at this entry, for one prefix or for everything. Its index
// stays in the state, so a member that catches up from a snapshot drops its history too. A prefix
// never expires from the list, because the state does not know how old a member's files are.
//
// The entry also removes the names of deleted keys. A running lock delay keeps its key's name,
// because a former holder relies on it.
func applyHistoryDrop(tx *entryTx, m *command.HistoryDrop) (*command.Result, error) {
	list, err := droppedOutside(tx, m.Prefix)
	if err != nil {
		return nil, err
	}
	switch {
	case len(m.Prefix) == 0:
		tx.droppedAt = tx.Index()
	case len(list) >= command.MaxDroppedPrefixes:
		return &command.Result{Code: command.Result_LIMIT, Index: tx.Index(), Limit: command.MaxDroppedPrefixes}, nil
	default:
		list = append(list, &record.DroppedPrefix{Prefix: m.Prefix, Index: tx.Index()})
	}
	if err := tx.SetDropped(&record.Dropped{Prefixes: list}); err != nil {
		return nil, err
	}
	if err := keys.ForgetDeletedNames(tx, tx.Set, keys.KVKey(m.Prefix)); err != nil {
		return nil, err
	}
	return resultOf(tx, command.Result_OK), addDropEvent(tx, m.Prefix)
}

// addDropEvent records who has dropped the history of a prefix, and when.
func addDropEvent(tx *entryTx, prefix []byte) error {
	var list record.LogEvents
	if _, err := tx.read(keys.LogEventsKey(), &list); err != nil {
		return err
	}
	list.Add(&record.LogEvent{
		Kind: record.LogEvent_HISTORY_DROP, Index: tx.Index(), Time: tx.stamp.Wall, Author: tx.author, Prefix: prefix,
	})
	return setRecord(tx, keys.LogEventsKey(), &list)
}

// droppedOutside returns the dropped prefixes that still matter after a drop of prefix. A recovery
// and a restore into a data directory keep the list, although they begin a new history.
func droppedOutside(tx *entryTx, prefix []byte) ([]*record.DroppedPrefix, error) {
	var dropped record.Dropped
	if _, err := tx.read(keys.DroppedKey(), &dropped); err != nil {
		return nil, err
	}
	var reset record.Reset
	if _, err := tx.read(keys.ResetKey(), &reset); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(dropped.Prefixes, func(d *record.DroppedPrefix) bool {
		return bytes.HasPrefix(d.Prefix, prefix) || d.Index <= reset.Index
	}), nil
}
