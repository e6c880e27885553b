package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// The state identifies an instance within its service, and a check within its instance. Consul's
// API and sessions identify both within their node.

const (
	// NodeExists is the id of a check that only sessions have. It passes while the node is
	// registered.
	NodeExists = record.NodeExists
	// NodeMaintenance is the id of the critical check of a node in maintenance.
	NodeMaintenance = record.NodeMaintenance
	// ServiceMaintenance and the ServiceID together are the id of the critical check of an instance
	// in maintenance.
	ServiceMaintenance = "_service_maintenance:"
)

// ServiceID returns the node-local id of an instance.
func ServiceID(s *record.Service) string { return cmp.Or(s.LocalId, s.Id) }

// CheckID returns the node-local id of a check of an instance, or of a node if of is nil.
func CheckID(of *record.Service, c *record.Check) string {
	if of == nil || c.NodeScoped {
		return c.Id
	}
	return "service:" + ServiceID(of) + ":" + c.Id
}

// CheckWithID returns the check of an instance with an id; nil if there is none.
func CheckWithID(s *record.Service, id string) *record.Check {
	if i := slices.IndexFunc(s.GetChecks(), func(c *record.Check) bool { return c.Id == id }); i >= 0 {
		return s.Checks[i]
	}
	return nil
}

// LocalCheck returns the check of an instance with a node-local id; nil if there is none.
func LocalCheck(s *record.Service, id string) *record.Check {
	for _, check := range s.GetChecks() {
		if CheckID(s, check) == id {
			return check
		}
	}
	return nil
}

// IsMaintenance reports whether a check marks its instance or its node as in maintenance.
func IsMaintenance(c *record.Check) bool {
	return c.Id == NodeMaintenance || strings.HasPrefix(c.Id, ServiceMaintenance)
}

// KeepIndexes gives a check the indexes and the time of the stored one, which may be nil. An equal
// check then counts as unchanged and is not written again.
func KeepIndexes(check, stored *record.Check) {
	check.CreateIndex = stored.GetCreateIndex()
	check.ModifyIndex = stored.GetModifyIndex()
	check.Time = stored.GetTime()
}

// PutCheck adds a check to an instance, or replaces the one with its node-local id.
func PutCheck(s *record.Service, check *record.Check) {
	if i := slices.Index(s.Checks, LocalCheck(s, check.Id)); i >= 0 {
		s.Checks[i] = check
	} else {
		s.Checks = append(s.Checks, check)
	}
}

// DeleteCheck removes the check with a node-local id from an instance.
func DeleteCheck(s *record.Service, id string) {
	s.Checks = slices.DeleteFunc(s.Checks, func(check *record.Check) bool { return CheckID(s, check) == id })
}
