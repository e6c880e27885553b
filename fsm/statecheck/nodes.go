package statecheck

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

func checkNode(_ *checker, r snapshot.Record, id []byte, m proto.Message) error {
	n := m.(*record.Node)
	shared := record.Shared() // no command has this record
	shared.CreateIndex, shared.ModifyIndex = n.CreateIndex, n.ModifyIndex
	if err := command.Validate(command.Type_TYPE_NODE_SET, n); err != nil && !proto.Equal(n, shared) {
		return err
	}
	if keys.Fold(n.Id) != string(id) {
		return errOtherKey
	}
	return checkIndexes(r, n.CreateIndex, n.ModifyIndex)
}

func checkUserEvent(_ *checker, r snapshot.Record, slot []byte, m proto.Message) error {
	e := m.(*record.UserEvent)
	if len(slot) == 0 { // the order of the slots
		if len(e.Slots) != len(e.Owners) || len(e.Slots) > command.MaxUserEvents {
			return fmt.Errorf("the events have %d slots and %d owners", len(e.Slots), len(e.Owners))
		}
		return nil
	}
	if len(slot) > 1 || e.Index > r.Version {
		return fmt.Errorf("event %d of index %d is in slot %x", e.Seq, e.Index, slot)
	}
	return command.Validate(command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: e.Id, Name: e.Name, Payload: e.Payload,
		NodeFilter: e.NodeFilter, ServiceFilter: e.ServiceFilter, TagFilter: e.TagFilter, Recipients: e.Recipients})
}

// checkRegistry does not compare the cost with the records: a wrong one only shifts the quota.
func checkRegistry(_ *checker, _ snapshot.Record, _ []byte, m proto.Message) error {
	if cost := m.(*record.Registry).Bytes; cost < 0 || cost > math.MaxInt64/2 {
		return fmt.Errorf("invalid cost %d", cost)
	}
	return nil
}
