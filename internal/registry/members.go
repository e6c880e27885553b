package registry

import "github.com/neogan74/konsul/internal/persistence/record"

// In Consul every server has a check and an instance. Konsul derives both from the member's record
// and does not store them.
const (
	// SerfHealth is the id of the check.
	SerfHealth = record.SerfHealth
	// SerfHealthName and AgentAlive are its name and its output while it passes.
	SerfHealthName = "Serf Health Status"
	AgentAlive     = "Agent alive and reachable"
	// MemberService and MemberPort are the name and the port of the instance.
	MemberService = "consul"
	MemberPort    = 8300
)

// MemberCheck returns the check SerfHealth of a member or of the shared node. It is critical while
// the member is lost. The shared node is never lost.
func MemberCheck(n *record.Node) *record.Check {
	c := &record.Check{
		Id: SerfHealth, Name: SerfHealthName, Kind: record.Check_PASSIVE,
		Status: record.Status_PASSING, Output: AgentAlive,
		CreateIndex: n.CreateIndex, ModifyIndex: n.ModifyIndex, Time: n.LostTime,
	}
	if n.Lost {
		c.Status, c.Output = record.Status_CRITICAL, "Agent not live or unreachable"
	}
	return c
}

// MemberInstances returns the instance of MemberService of each member, ordered by the member's id.
func (s *State) MemberInstances() (all []Instance) {
	for n := range s.Members() {
		if !n.Member {
			continue
		}
		all = append(all, Instance{NodeStatus: s.NodeStatus(n.Id), Service: &record.Service{
			Name: MemberService, Id: MemberService, Node: n.Id, Address: n.Address, Port: MemberPort,
			DependsOnNode: true, InheritsAddress: true, CreateIndex: n.CreateIndex, ModifyIndex: n.CreateIndex,
		}})
	}
	return all
}

// Former reports whether a node was removed from the cluster. Its record stays as long as instances
// or checks belong to it. It has no check SerfHealth, so its instances stay healthy.
func Former(n *record.Node) bool { return !n.Member && n.Lost }

// Place puts an instance on a node. An instance without an address of its own gets the node's.
func Place(s *record.Service, n *record.Node) {
	s.Node = n.Id
	if s.Address == "" || s.InheritsAddress {
		s.Address = n.Address
		s.InheritsAddress = true
	}
}

// OwnAddress returns the address of an instance; "" if it has that of its node n.
//
// An instance follows a member to a new address. On any other node it keeps the address at which it
// was placed, until a caller that may write its service places it again. So a change of the node
// cannot redirect it, even if that change was authorized before the instance existed.
func OwnAddress(s *record.Service, n *record.Node) string {
	isOrWasMember := n.GetMember() || n.GetLost()
	if s.InheritsAddress && (isOrWasMember || n.GetAddress() == "" || n.Address == s.Address) {
		return ""
	}
	return s.Address
}
