package fsm

import (
	"crypto/sha256"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// applyUserEvent stores an event in one of MaxUserEvents slots. One small record describes all
// slots, so that an entry does not read the other events.
func applyUserEvent(tx *entryTx, m *command.UserEvent) (*command.Result, error) {
	newest := new(record.UserEvent)
	if _, err := tx.read(keys.NewestUserEvent(), newest); err != nil {
		return nil, err
	}
	newest.Seq++
	slot := takeEventSlot(newest, m.Name)
	if err := setRecord(tx, keys.NewestUserEvent(), newest); err != nil {
		return nil, err
	}
	return resultOf(tx, command.Result_OK), setRecord(tx, keys.UserEventKey(slot), &record.UserEvent{
		Id:            m.Id,
		Name:          m.Name,
		Payload:       m.Payload,
		NodeFilter:    m.NodeFilter,
		ServiceFilter: m.ServiceFilter,
		TagFilter:     m.TagFilter,
		Recipients:    m.Recipients,
		Seq:           newest.Seq,
		Index:         tx.Index(),
	})
}

// takeEventSlot returns the slot for a new event, and records it in order. The owner of an event is
// its name, because the permission to fire it depends on the name.
func takeEventSlot(order *record.UserEvent, name string) byte {
	hash := sha256.Sum256([]byte(keys.Fold(name)))
	order.Owners = append(order.Owners, hash[:8])
	slot := byte(len(order.Slots))
	if len(order.Slots) == command.MaxUserEvents {
		i := eventToDrop(order.Owners)
		slot = order.Slots[i]
		order.Slots = slices.Delete(order.Slots, i, i+1)
		order.Owners = slices.Delete(order.Owners, i, i+1)
	}
	order.Slots = append(order.Slots, slot)
	return slot
}

// minEventShare is the number of events that a name can always reach. Events do not expire, so
// without it 255 names that were used once would leave one slot for a series of new events.
const minEventShare = 32

// eventToDrop returns the position of the oldest event of the largest owner. If no owner exceeds
// minEventShare, it returns that of the oldest event of all.
func eventToDrop(owners [][]byte) int {
	var events fair.Set[int]
	for i, owner := range owners {
		events.Add(i, fair.Tenant{Group: string(owner)}, 1)
	}
	largest := events.Largest()
	if held, _ := events.Held(largest); held <= minEventShare {
		return 0
	}
	return events.Oldest(largest)
}
