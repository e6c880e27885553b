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

// Apply adds the check to s or removes it. s is a copy of the stored instance.
func (m Maintenance) Apply(s, stored *record.Service) {
	id := ServiceMaintenance + ServiceID(stored)
	if !m.Enable {
		DeleteCheck(s, id)
		return
	}
	check := m.check(id, "Service Maintenance Mode", "service")
	KeepIndexes(check, CheckWithID(stored, id))
	PutCheck(s, check)
}

// NodeCheck returns the check of a node in maintenance.
func (m Maintenance) NodeCheck() *record.Check {
	return m.check(NodeMaintenance, "Node Maintenance Mode", "node")
}

func (m Maintenance) check(id, name, subject string) *record.Check {
	reason := cmp.Or(strings.ToValidUTF8(m.Reason, "\uFFFD"),
		"Maintenance mode is enabled for this "+subject+", but no reason was provided. This is a default message.")
	return &record.Check{
		Id:         id,
		NodeScoped: true,
		Name:       name,
		Notes:      reason,
		Kind:       record.Check_PASSIVE,
		Status:     record.Status_CRITICAL,
	}
}
