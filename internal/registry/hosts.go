package registry

import (
	"net/netip"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// HostLease returns the lease of a node that a host agent has registered; nil for any other node.
// It is the check SerfHealth, with a TTL. Its DeregisterAfter applies to the whole node.
func (s *State) HostLease(node string) *record.Check {
	if c := s.NodeCheck(node, SerfHealth); c.GetKind() == record.Check_TTL && !s.Node(node).IsAgent() {
		return c
	}
	return nil
}

// AgentAddresses returns the tagged addresses that Consul gives an agent with one address.
func AgentAddresses(address string) []*record.Pair {
	family := "_ipv4"
	if ip, err := netip.ParseAddr(address); err == nil && ip.Is6() {
		family = "_ipv6"
	}
	return []*record.Pair{
		{Key: "lan", Value: address}, {Key: "lan" + family, Value: address},
		{Key: "wan", Value: address}, {Key: "wan" + family, Value: address},
	}
}
