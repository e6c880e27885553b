package consul

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// complete returns a node as responses have it. In Consul every member of a cluster has its
// addresses by network, and the version.
func complete(n *record.Node) *record.Node {
	if !n.Member {
		return n
	}
	n = proto.CloneOf(n)
	family := "_ipv4"
	if ip, err := netip.ParseAddr(n.Address); err == nil && ip.Is6() {
		family = "_ipv6"
	}
	for _, network := range [...]string{"lan", "wan"} {
		n.Addresses = withPair(n.Addresses, network, n.Address)
		n.Addresses = withPair(n.Addresses, network+family, n.Address)
	}
	n.Meta = withPair(n.Meta, "consul-network-segment", "")
	n.Meta = withPair(n.Meta, "consul-version", apiVersion)
	return n
}

// withPair adds a pair unless there is one with the key.
func withPair(pairs []*record.Pair, key, value string) []*record.Pair {
	if slices.ContainsFunc(pairs, func(p *record.Pair) bool { return p.Key == key }) {
		return pairs
	}
	return append(pairs, &record.Pair{Key: key, Value: value})
}
