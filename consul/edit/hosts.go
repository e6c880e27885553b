package edit

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// The methods in this file act for a host agent, mostly on the servers' copy of its records. The
// agent decides on the states of its checks, and it owns all records on its node, even hidden ones.

// SetHost writes the node of a host agent and the definition of its lease, see State.HostLease. The
// name must not be that of a member or of the shared node. removeAfter is how long the node stays
// after its lease has expired; 0 = for ever.
func (e *Edit) SetHost(host *record.Node, ttl, removeAfter time.Duration) {
	n := e.replaceNode(host)
	n.Addresses = registry.AgentAddresses(n.Address)
	lease := &record.Check{
		Id: registry.SerfHealth, Name: registry.SerfHealthName, Kind: record.Check_TTL, NodeScoped: true,
		Ttl: int64(ttl), DeregisterAfter: int64(removeAfter), Status: record.Status_PASSING,
	}
	// The instances of a node that the agent takes over may have outdated statuses. They stay out
	// of discovery until the agent has corrected them and renews the lease.
	if e.state.CountOn(n.Id) > 0 {
		lease.Status = record.Status_CRITICAL
	}
	c := e.nodeCheck(n.Id, lease.Id)
	keepState(lease, c.Old)
	c.New = lease
}

// ReleaseHost ends the lease of a host, and makes its removal due at once. The node loses its UUID,
// so that no delayed request of its agent can revive it or add a record.
func (e *Edit) ReleaseHost(host *record.Node) {
	e.replaceNode(host).Uuid = ""
	c := e.nodeCheck(host.Id, registry.SerfHealth)
	c.New = proto.CloneOf(c.Old)
	c.New.Status = record.Status_CRITICAL
	c.New.Output = "Agent has left"
	c.New.DeregisterAfter = int64(time.Nanosecond)
	e.useReserve = true
}

// RemoveForeignInstances removes up to limit instances of a node whose services the caller may not
// write, and returns their node-local ids.
func (e *Edit) RemoveForeignInstances(node string, limit int) (removed []string) {
	for in := range e.state.InstancesOn(node) {
		if len(removed) == limit {
			break
		}
		if !e.caller.CanWrite(in.Name) {
			c, _ := e.storedInstance(in.Service)
			c.New = nil
			removed = append(removed, c.ID)
		}
	}
	return removed
}

// SetHostInstance writes an instance of a host with the results of its checks. It reports whether
// more than these results differs from the stored instance. Errors: those of Register.
func (e *Edit) SetHostInstance(s *record.Service) (newDefinition bool, err error) {
	c, err := e.replacedBy(s)
	if err != nil {
		return false, err
	}
	for _, check := range s.Checks {
		if registry.LocalCheck(c.New, check.Id) == nil {
			e.freeCheckID(c.Node, check, c)
		}
		registry.KeepIndexes(check, registry.CheckWithID(c.Old, check.Id))
	}
	e.replace(c, s)

	// The reserve is for the maintenance of a stored instance, and not for new definitions.
	withoutMaintenance := proto.CloneOf(s)
	registry.DeleteCheck(withoutMaintenance, registry.ServiceMaintenance+c.ID)
	e.useReserve = withoutMaintenance.SameDefinition(c.Old)
	return !s.SameDefinition(c.Old), nil
}

// SetHostCheck writes a check of a host's node with its result.
func (e *Edit) SetHostCheck(node string, check *record.Check) {
	c := e.nodeCheck(node, check.Id)
	registry.KeepIndexes(check, c.Old)
	c.New = check
	e.useReserve = check.Id == registry.NodeMaintenance
}

// RemoveHostInstance removes an instance of a host, if it exists. For failed see Change.Failed.
func (e *Edit) RemoveHostInstance(node, id string, failed bool) {
	c := e.instance(node, id)
	c.New = nil
	c.Failed = failed
}

// RemoveHostCheck removes a check of a host's node, if it exists.
func (e *Edit) RemoveHostCheck(node, id string) { e.nodeCheck(node, id).New = nil }
