package dns

import (
	"net/netip"
	"strings"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
)

// host is an address, or the name of a host as in messages.
type host struct {
	ip   netip.Addr
	name string
}

func (h host) valid() bool { return h != host{} }

// recordType returns the type of the record for an IP address.
func (h host) recordType() uint16 {
	if h.ip.Is4() {
		return wire.TypeA
	}
	return wire.TypeAAAA
}

// hostOf returns the zero value if address is neither an IP address nor a host name. A record that
// is older than registrystate.IsAddress may have white space around it.
func hostOf(address string) host {
	address = strings.TrimSpace(address)
	if ip, err := netip.ParseAddr(address); err == nil {
		return host{ip: ip.WithZone("").Unmap()}
	}
	if registrystate.IsHostName(address) {
		return host{name: wire.CanonicalName(address)}
	}
	return host{}
}

// familyTags names the tagged address that a type of query prefers. With these, one instance or
// node has an address in both versions of IP.
var familyTags = map[uint16]string{wire.TypeA: registrystate.LANIPv4, wire.TypeAAAA: registrystate.LANIPv6}

// addressOf returns the address of an instance for a type of query. It may be that of its node.
func addressOf(v *registry.View, in registrystate.Instance, qtype uint16) host {
	if tag := familyTags[qtype]; tag != "" {
		if address := registrystate.TaggedAddress(in.Service, tag); address != "" {
			return hostOf(address)
		}
	}
	if in.Address != "" && !in.InheritsAddress {
		return hostOf(in.Address)
	}
	n := v.Node(in.Node)
	if own := registrystate.OwnAddress(in.Service, n); own != "" {
		return hostOf(own)
	}
	return addressOfNode(n, qtype)
}

// addressOfNode returns the address of a node for a type of query.
func addressOfNode(n *record.Node, qtype uint16) host {
	tag, hasTag := familyTags[qtype]
	for _, p := range n.Addresses {
		if hasTag && p.Key == tag && p.Value != "" {
			return hostOf(p.Value)
		}
	}
	return hostOf(n.Address)
}

// labelOf returns the name of a node for the target of an SRV record; "" if it is no DNS name.
func labelOf(n *record.Node) string {
	// The limit leaves space for the datacenter and the domain.
	if registrystate.IsHostName(n.Name) && len(n.Name) < 128 {
		return strings.TrimSuffix(n.Name, ".")
	}
	return ""
}

// tagged reports whether an instance has a tag, and whether a longer tag ends in it (b.c for c).
// tag is in lower case.
func tagged(in registrystate.Instance, tag string) (has, below bool) {
	if tag == "" {
		return true, false
	}
	for _, t := range in.Tags {
		t = strings.ToLower(t)
		has = has || t == tag
		below = below || strings.HasSuffix(t, "."+tag)
	}
	return has, below
}

// workOf estimates the work of tagged and addressOf; see freeWork.
func workOf(in registrystate.Instance, tag string) int {
	size := len(in.Address) + len(in.Extra)
	if tag != "" {
		for _, t := range in.Tags {
			size += 8 + len(t)
		}
	}
	return 1 + size/128
}

// textOf returns the text of a TXT record as the library wants it: in pieces of at most 255 bytes,
// with escapes.
func textOf(key, value string) (pieces []string) {
	text := key + "=" + value
	if strings.HasPrefix(key, "rfc1035-") {
		text = value
	}
	for len(text) > 255 {
		pieces = append(pieces, text[:255])
		text = text[255:]
	}
	pieces = append(pieces, text)
	for i, p := range pieces {
		pieces[i] = strings.ReplaceAll(p, `\`, `\\`)
	}
	return pieces
}
