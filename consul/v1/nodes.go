package v1

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// complete returns a node as responses have it. In Consul every member of a cluster has its
// addresses by network, and the version.
func complete(n *record.Node) *record.Node {
	if !n.Member {
		return n
	}
	n = proto.CloneOf(n)
	for _, tagged := range registry.AgentAddresses(n.Address) {
		n.Addresses = withPair(n.Addresses, tagged.Key, tagged.Value)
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
