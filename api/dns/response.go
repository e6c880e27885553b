package dns

import (
	"encoding/hex"
	"iter"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
)

const (
	// minRecord is the size of the smallest record in a response, in bytes: an IPv4 address.
	minRecord = 16
	// maxAliases bounds a chain of services whose address is the name of another service.
	maxAliases = 4
)

// response builds the response to one query.
type response struct {
	*wire.Msg
	h          *handler
	q          wire.Question
	view       *registry.View
	query      *query
	maxRecords int // that fit
	aliasDepth int // how many aliases led here

	outside string // the target of an alias, if only a recursor has its addresses
	err     error  // why the response is incomplete
}

// find adds the records, and reports whether the name exists.
func (r *response) find() bool {
	at := parse(labelsOf(r.q.Name, r.h.zone), strings.ToLower(r.h.cfg.Datacenter))
	switch at.kind {
	case apex:
		r.apex()
	case server:
		r.hosts(r.servers)
	case serviceKind:
		return r.service(at)
	case node:
		return r.node(at.name)
	case address:
		b, err := hex.DecodeString(at.name)
		ip, ok := netip.AddrFromSlice(b)
		if err != nil || !ok {
			return false
		}
		r.hosts(slices.Values([]host{{ip: ip}}))
	case unknown:
		return false
	}
	return true
}

func (r *response) wants(t uint16) bool { return r.q.Qtype == t || r.q.Qtype == wire.TypeANY }

// apex adds the records of the domain.
func (r *response) apex() {
	if r.wants(wire.TypeSOA) {
		r.Answer = append(r.Answer, r.soa())
	}
	if r.wants(wire.TypeNS) {
		r.Answer = append(r.Answer, &wire.NS{Hdr: r.header(r.q.Name, wire.TypeNS), Ns: "ns." + r.h.zone})
	}
}

// servers returns the addresses of the healthy members.
func (r *response) servers(yield func(host) bool) {
	for n := range r.view.Members() {
		at := hostOf(n.Address)
		healthy := n.Member && r.view.NodeStatus(n.Id) <= r.h.worst
		if !healthy || !at.valid() || !r.view.ShowsNode(n.Id) {
			continue
		}
		if !yield(at) {
			return
		}
	}
}

// service adds the records of the healthy instances of a service, in random order. It visits no
// more instances than the response needs.
func (r *response) service(at queryTarget) (exists bool) {
	// A name that begins with an underscore may have others of the form _NAME._TAG below it.
	exists = at.tag == "" && strings.HasPrefix(at.name, "_")
	selected := func(yield func(registrystate.Instance, host) bool) {
		for in := range r.shuffled(at.name) {
			r.err = r.query.spend(workOf(in, at.tag))
			if r.err != nil {
				return
			}
			has, below := tagged(in, at.tag)
			if (!has && !below) || in.Status() > r.h.worst {
				continue
			}
			if to := addressOf(r.view, in, r.q.Qtype); to.valid() {
				exists = true
				if has && !yield(in, to) {
					return
				}
			}
		}
	}
	if r.q.Qtype == wire.TypeSRV {
		r.ports(selected)
		return exists
	}
	// If all addresses are IPv4 and the query wants none, one instance shows that the name exists.
	summary := r.view.Service(at.name)
	noRecords := !r.wants(wire.TypeA) && summary.IPv4 == summary.Instances && at.name != registrystate.MemberService
	r.hosts(func(yield func(host) bool) {
		for _, to := range selected {
			if !yield(to) || noRecords {
				return
			}
		}
	})
	return exists
}

// shuffled returns the instances of a service in random order.
func (r *response) shuffled(name string) iter.Seq[registrystate.Instance] {
	if name != registrystate.MemberService {
		return r.view.Shuffled(name)
	}
	all := slices.AppendSeq(r.view.MemberInstances(), r.view.Instances(name))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return slices.Values(all)
}

// ports adds SRV records, and the addresses of their targets.
func (r *response) ports(all iter.Seq2[registrystate.Instance, host]) {
	known := map[string]bool{}
	for in, at := range all {
		if len(r.Answer) >= r.maxRecords {
			return
		}
		target := r.target(at, r.view.Node(in.Node))
		r.Answer = append(r.Answer, &wire.SRV{
			Hdr:      r.header(r.q.Name, wire.TypeSRV),
			Priority: 1,
			Weight:   in.Weight(),
			Port:     uint16(in.Port),
			Target:   target,
		})
		if at.ip.IsValid() && !known[target] {
			known[target] = true
			r.Extra = append(r.Extra, r.ip(target, at.ip))
		}
	}
}

// target returns a name for the address of an instance on node n: that of the node if it has this
// address.
func (r *response) target(at host, n *record.Node) string {
	end := "." + r.h.cfg.Datacenter + "." + r.h.zone
	if at.name != "" {
		return at.name
	}
	isNodeAddress := r.view.ShowsNode(n.Id) && at == hostOf(n.Address) && at == addressOfNode(n, at.recordType())
	if isNodeAddress && labelOf(n) != "" {
		return labelOf(n) + ".node" + end
	}
	return hex.EncodeToString(at.ip.AsSlice()) + ".addr" + end
}

// node adds the records of a node.
func (r *response) node(name string) (exists bool) {
	n := r.view.NodeNamed(name)
	if n == nil || !r.view.ShowsNode(n.Id) || !keys.SameName(n.Name, name) { // a UUID is no name
		return r.view.HasDomain(name)
	}
	// ANY over UDP gets no metadata. The sender's address can be forged, and a large response would
	// amplify an attack on that address.
	wantsMeta := r.q.Qtype == wire.TypeTXT || (r.q.Qtype == wire.TypeANY && !r.query.udp)
	if wantsMeta {
		for _, p := range n.Meta {
			r.Answer = append(r.Answer, &wire.TXT{Hdr: r.header(r.q.Name, wire.TypeTXT), Txt: textOf(p.Key, p.Value)})
		}
	}
	if r.q.Qtype != wire.TypeTXT {
		r.hosts(slices.Values([]host{addressOfNode(n, r.q.Qtype)}))
	}
	return true
}

// hosts adds addresses without duplicates. A name can be an alias of one other name only, and has
// no other records then. So a host name is the response only if there is no address.
func (r *response) hosts(all iter.Seq[host]) {
	known := map[netip.Addr]bool{}
	alias := ""
	for to := range all {
		if len(r.Answer) >= r.maxRecords {
			break
		}
		if !to.ip.IsValid() {
			alias = to.name
			continue
		}
		if known[to.ip] {
			continue
		}
		known[to.ip] = true
		if (to.ip.Is4() && r.wants(wire.TypeA)) || (to.ip.Is6() && r.wants(wire.TypeAAAA)) {
			r.Answer = append(r.Answer, r.ip(r.q.Name, to.ip))
		}
	}
	if len(known) == 0 && alias != "" {
		r.Answer = append(r.Answer, &wire.CNAME{Hdr: r.header(r.q.Name, wire.TypeCNAME), Target: alias})
		r.follow(alias)
	}
}

// follow adds the addresses of alias, the target of the CNAME.
func (r *response) follow(alias string) {
	wantsAddress := r.q.Qtype == wire.TypeA || r.q.Qtype == wire.TypeAAAA
	if !wantsAddress || r.aliasDepth == maxAliases || r.err != nil {
		return
	}
	if !wire.IsSubDomain(r.h.zone, alias) {
		r.outside = alias
		return
	}
	next := *r
	next.Msg = new(wire.Msg)
	next.q.Name = alias
	next.aliasDepth = r.aliasDepth + 1
	next.find()
	r.outside = next.outside
	r.err = next.err
	r.Answer = append(r.Answer, next.Answer...)
}

func (r *response) header(name string, rrtype uint16) wire.RR_Header {
	return wire.RR_Header{Name: name, Rrtype: rrtype, Class: wire.ClassINET, Ttl: uint32(r.h.cfg.TTL.Seconds())}
}

func (r *response) ip(name string, ip netip.Addr) wire.RR {
	if ip.Is4() {
		return &wire.A{Hdr: r.header(name, wire.TypeA), A: ip.AsSlice()}
	}
	return &wire.AAAA{Hdr: r.header(name, wire.TypeAAAA), AAAA: ip.AsSlice()}
}

// soa returns the SOA record. Its TTL is 0, so negative responses are not cached.
func (r *response) soa() wire.RR {
	zone := r.h.zone
	h := r.header(zone, wire.TypeSOA)
	h.Ttl = 0
	return &wire.SOA{
		Hdr:     h,
		Ns:      "ns." + zone,
		Mbox:    "hostmaster." + zone,
		Serial:  uint32(r.view.Index()),
		Refresh: 3600,
		Retry:   600,
		Expire:  86400,
	}
}
