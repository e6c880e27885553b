package registry

import (
	"cmp"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// Maintenance begins or ends the maintenance of an instance or a node. During maintenance it has
// a critical check, whose id and texts are Consul's.
type Maintenance struct {
	Enable bool
	// Reason is shown in the notes of the check; "" = a default text.
	Reason string
}

// Maintain begins or ends the maintenance of an instance, which it finds by its service and its
// stored id. Error: ErrServiceNotFound.
func (e *Edit) Maintain(service, storedID string, m Maintenance) error {
	s := e.state.Instance(service, storedID).Service
	if s == nil {
		return ErrServiceNotFound
	}
	c, _ := e.storedInstance(s)
	if c.New == nil {
		return ErrServiceNotFound
	}
	e.useReserve = true
	id := ServiceMaintenance + c.ID
	if !m.Enable {
		deleteCheck(c.New, id)
		return nil
	}
	check := m.check(id, "Service Maintenance Mode", "service")
	keepIndexes(check, CheckWithID(s, id))
	putCheck(c.New, check)
	return nil
}

// MaintainNode begins or ends the maintenance of a node. Error: *DeniedError.
func (e *Edit) MaintainNode(node string, m Maintenance) error {
	e.useReserve = true
	if m.Enable {
		return e.SetCheck(node, "", m.check(NodeMaintenance, "Node Maintenance Mode", "node"))
	}
	c, err := e.writableNodeCheck(node, NodeMaintenance)
	if err != nil {
		return err
	}
	c.New = nil
	return nil
}

func (m Maintenance) check(id, name, subject string) *record.Check {
	reason := cmp.Or(strings.ToValidUTF8(m.Reason, "\uFFFD"),
		"Maintenance mode is enabled for this "+subject+", but no reason was provided. This is a default message.")
	return &record.Check{Id: id, NodeScoped: true, Name: name, Notes: reason, Kind: record.Check_PASSIVE, Status: record.Status_CRITICAL}
}
