package dns

import (
	"slices"
	"strings"

	wire "github.com/miekg/dns"
)

// kind is the type of a query target.
type kind int

const (
	unknown kind = iota
	apex         // the domain
	server       // ns.DOMAIN, the name server in the records of the domain
	parent       // a name that only has others below it
	serviceKind
	node
	address
)

// queryTarget is the subject of a name in the domain.
type queryTarget struct {
	kind kind
	// name is that of the service or node, or the address in hexadecimal; tag is for services. In
	// lower case.
	name, tag string
}

var kinds = map[string]kind{"service": serviceKind, "node": node, "addr": address}

// parse reads the labels before the domain:
//
//	[TAG.]NAME.service[.DC[.dc]]   _NAME._TAG[.service][.DC[.dc]]   NODE.node[.DC[.dc]]   HEX.addr[.DC[.dc]]
//
// Parents of these names exist, too. Some resolvers ask for them first and stop at NXDOMAIN.
func parse(labels []string, datacenter string) queryTarget {
	labels = withKind(labels)
	n := len(labels)
	switch {
	case n == 0:
		return queryTarget{kind: apex}
	case n == 1 && labels[0] == "ns":
		return queryTarget{kind: server}
	case kinds[labels[n-1]] != unknown:
		return inKind(kinds[labels[n-1]], labels[:n-1])
	case labels[n-1] == "dc":
		labels = labels[:n-1]
	}
	n = len(labels)
	if n == 0 {
		return queryTarget{kind: parent}
	}
	switch {
	case labels[n-1] != datacenter:
		return queryTarget{}
	case n == 1:
		return queryTarget{kind: parent}
	}
	return inKind(kinds[labels[n-2]], labels[:n-2])
}

// datacenterIn returns the label at the place of the datacenter.
func datacenterIn(labels []string) string {
	n := len(labels)
	switch {
	case n == 0:
		return ""
	case n > 1 && labels[n-1] == "dc":
		return labels[n-2]
	}
	return labels[n-1]
}

// withKind adds the label "service" to a name of RFC 2782 that has no label for a kind.
func withKind(labels []string) []string {
	n := 0
	for n < min(len(labels), 2) && strings.HasPrefix(labels[n], "_") {
		n++
	}
	if n == 0 || slices.ContainsFunc(labels, func(label string) bool { return kinds[label] != unknown }) {
		return labels
	}
	return slices.Insert(labels, n, "service")
}

func inKind(k kind, labels []string) queryTarget {
	n := len(labels)
	switch {
	case k == unknown:
		return queryTarget{}
	case n == 0:
		return queryTarget{kind: parent}
	case k != serviceKind: // the name of a node may have dots
		return queryTarget{kind: k, name: strings.Join(labels, ".")}
	case n == 2 && strings.HasPrefix(labels[0], "_") && strings.HasPrefix(labels[1], "_"):
		tag := labels[1][1:]
		if tag == "tcp" {
			tag = "" // as RFC 2782 wants it: the protocol
		}
		return queryTarget{kind: k, name: labels[0][1:], tag: tag}
	}
	return queryTarget{kind: k, name: labels[n-1], tag: strings.Join(labels[:n-1], ".")}
}

// labelsOf returns the labels of a name before the zone, as bytes in lower case.
func labelsOf(name, zone string) (labels []string) {
	// A packed name has no escapes, and each label follows its length.
	packed := make([]byte, 256)
	if _, err := wire.PackDomainName(name, packed, 0, nil, false); err != nil {
		return nil
	}
	for range wire.CountLabel(name) - wire.CountLabel(zone) {
		end := 1 + int(packed[0])
		labels = append(labels, strings.ToLower(string(packed[1:end])))
		packed = packed[end:]
	}
	return labels
}
