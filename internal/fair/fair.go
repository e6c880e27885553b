// Package fair shares a bounded resource among tenants, so that none of them can lock the others
// out.
//
// [Slots] are for waits that a client can resume: the largest tenant loses its oldest. A [Quota] is
// for what cannot be taken back: each tenant must leave a reserve. A [Pool] is for short work, and
// serves the smallest tenant next. [Connections] closes the connections of the largest tenant. See
// service/admission/DESIGN.md.
package fair

import (
	"net/netip"
	"strings"
)

// Tenant is a user of a pool, such as a token at one address. Groups share a pool, and the members
// of a group share its part. So a group gains nothing from having many members.
type Tenant struct {
	Group, Member string
}

// Client returns the tenant of a request from host:port. Its group is the name of its verified
// token. All callers without a token are the group "", because addresses are easy to get.
func Client(tokenName, remote string) Tenant {
	return Tenant{Group: tokenName, Member: Address(remote)}
}

// Address returns the client at host:port: its IPv4 address, or the /64 network of its IPv6
// address, because a host may use all addresses of the network. It is "" without an IP address.
func Address(remote string) string {
	from, err := netip.ParseAddrPort(remote)
	if err != nil {
		return ""
	}
	addr := from.Addr()
	switch {
	case addr.Is4():
		return remote[:strings.LastIndexByte(remote, ':')] // the usual case allocates nothing
	case addr.Is4In6():
		return addr.Unmap().String()
	}
	network, _ := addr.Prefix(64)
	return network.String()
}
