package registry

import (
	"hash/fnv"
	"net/netip"
	"strconv"

	"google.golang.org/protobuf/proto"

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

// InstanceFingerprint returns a hash by which a host agent compares its instance with that in the
// catalog. It covers the definition and the statuses, and whether each check has an output. It
// omits tags that other clients may override.
func InstanceFingerprint(s *record.Service) string {
	plain := s.Definition()
	plain.Id, plain.LocalId, plain.Node = ServiceID(s), "", ""
	if AllowsTagOverride(s) {
		plain.Tags = nil
	}
	for i, c := range s.Checks {
		plain.Checks[i].Output = strconv.FormatBool(c.Output != "")
	}
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(plain) // stored records are valid
	h := fnv.New64a()
	_, _ = h.Write(b)
	return strconv.FormatUint(h.Sum64(), 36)
}

// CheckFingerprint is InstanceFingerprint for a check of a node.
func CheckFingerprint(c *record.Check) string {
	return InstanceFingerprint(&record.Service{Checks: []*record.Check{c}})
}
