package fsm

import (
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyUserEvent stores an event in the slot of the oldest one. The newest event's number has a
// record of its own, so that the ring is never searched.
func applyUserEvent(tx *entryTx, m *command.UserEvent) (*command.Result, error) {
	newest := new(record.UserEvent)
	if _, err := tx.read(keys.NewestUserEvent(), newest); err != nil {
		return nil, err
	}
	newest.Seq++
	if err := setRecord(tx, keys.NewestUserEvent(), newest); err != nil {
		return nil, err
	}
	return resultOf(tx, command.Result_OK), setRecord(tx, keys.UserEventKey(byte(newest.Seq%command.MaxUserEvents)), &record.UserEvent{
		Id: m.Id, Name: m.Name, Payload: m.Payload, NodeFilter: m.NodeFilter, ServiceFilter: m.ServiceFilter, TagFilter: m.TagFilter,
		Seq: newest.Seq, Index: tx.Index(),
	})
}
