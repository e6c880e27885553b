package dns

import (
	"encoding/json"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// memberService is the service that every member of the cluster has in Consul, on memberPort. It is not stored.
const (
	memberService = "consul"
	memberPort    = 8300
)

// catalog has the nodes and the healthy instances at one index. It does not change. Its names are in lower case.
type catalog struct {
	index    uint64
	services map[string][]*instance
	nodes    map[string]*hostNode
	// aboveNodes has the names of nodes without their first labels: example.com for a.example.com.
	aboveNodes map[string]bool
}

type hostNode struct {
	host  host
	label string     // the name, or empty if DNS has no way to write it
	meta  [][]string // texts of TXT records
}

type instance struct {
	service      string // as it was registered
	tags         []string
	host         host
	port, weight uint16
	node         *hostNode
}

// host is an address, or the name of a host as in messages.
type host struct {
	ip   netip.Addr
	name string
}

func (h host) valid() bool { return h != host{} }

var hostPattern = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?$`)

// hostOf returns the zero value for what is neither an address nor a name.
func hostOf(address string) host {
	if ip, err := netip.ParseAddr(address); err == nil {
		return host{ip: ip.WithZone("").Unmap()}
	}
	if _, ok := wire.IsDomainName(address); ok && hostPattern.MatchString(address) {
		return host{name: wire.CanonicalName(address)}
	}
	return host{}
}

// tagged reports whether the instance has the tag, and whether a longer tag ends in it (b.c for c).
func (in *instance) tagged(tag string) (has, below bool) {
	if tag == "" {
		return true, false
	}
	for _, t := range in.tags {
		has, below = has || t == tag, below || strings.HasSuffix(t, "."+tag)
	}
	return has, below
}

// reader makes a catalog of a view.
type reader struct {
	*catalog
	onlyPassing bool
	byID        map[string]*hostNode
	unhealthy   map[string]bool // ids of nodes
}

func readCatalog(v api.View, onlyPassing bool) (*catalog, error) {
	r := &reader{
		catalog:     &catalog{index: v.Index(), services: map[string][]*instance{}, nodes: map[string]*hostNode{}, aboveNodes: map[string]bool{}},
		onlyPassing: onlyPassing, byID: map[string]*hostNode{}, unhealthy: map[string]bool{},
	}
	nodes, err := v.Nodes()
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		r.addNode(n)
	}
	if onlyPassing {
		err = v.NodeChecks("", func(id string, c *record.Check) error {
			r.unhealthy[id] = r.unhealthy[id] || c.Status != uint32(command.Check_PASSING)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return r.catalog, v.Services(func(in registry.Instance) error {
		r.addInstance(in)
		return nil
	})
}

func (r *reader) addNode(n *record.Node) {
	known := &hostNode{host: hostOf(n.Address)}
	for _, p := range n.Meta {
		known.meta = append(known.meta, textOf(p.Key, p.Value))
	}
	name := strings.ToLower(n.Name)
	if _, ok := wire.IsDomainName(n.Name); ok && hostPattern.MatchString(n.Name) && len(n.Name) < 128 { // leaves room for the datacenter and the domain
		known.label = strings.TrimSuffix(n.Name, ".")
	}
	r.byID[n.Id], r.nodes[name], r.unhealthy[n.Id] = known, known, n.Member && n.Lost
	for _, above, found := strings.Cut(name, "."); found; _, above, found = strings.Cut(above, ".") {
		r.aboveNodes[above] = true
	}
	if n.Member && !n.Lost && known.host.valid() {
		r.services[memberService] = append(r.services[memberService], &instance{service: memberService, host: known.host, port: memberPort, weight: 1, node: known})
	}
}

func (r *reader) addInstance(in registry.Instance) {
	warning := slices.ContainsFunc(in.Checks, func(c *record.Check) bool { return c.Status != uint32(command.Check_PASSING) })
	if !in.Healthy || r.unhealthy[in.Node] || warning && r.onlyPassing {
		return
	}
	on := r.byID[in.Node]
	if on == nil {
		on = &hostNode{}
	}
	extra := extraOf(in.Extra)
	at := on.host
	if in.Address != "" && extra.Address == nil {
		at = hostOf(in.Address)
	}
	if !at.valid() {
		return
	}
	name := strings.ToLower(in.Name)
	tags := make([]string, len(in.Tags))
	for i, t := range in.Tags {
		tags[i] = strings.ToLower(t)
	}
	r.services[name] = append(r.services[name], &instance{service: in.Name, tags: tags, host: at, port: uint16(in.Port), weight: extra.weight(warning), node: on})
}

// extra is the part of a registration through /v1 that matters here.
type extra struct {
	// Address, if not nil: the instance has no address of its own. Its record has the one that its node had then.
	Address *string
	Weights *struct{ Passing, Warning int }
}

func extraOf(b []byte) (e extra) {
	if len(b) > 0 {
		_ = json.Unmarshal(b, &e) // the state has only valid JSON
	}
	return e
}

func (e *extra) weight(warning bool) uint16 {
	if e.Weights == nil {
		return 1
	}
	weight := e.Weights.Passing
	if warning {
		weight = e.Weights.Warning
	}
	return uint16(min(max(weight, 0), 65535))
}

// textOf returns the text of a TXT record as the library wants it: in pieces of at most 255 bytes, with escapes.
func textOf(key, value string) (pieces []string) {
	text := key + "=" + value
	if strings.HasPrefix(key, "rfc1035-") {
		text = value
	}
	for len(text) > 255 {
		pieces, text = append(pieces, text[:255]), text[255:]
	}
	pieces = append(pieces, text)
	for i, p := range pieces {
		pieces[i] = strings.ReplaceAll(p, `\`, `\\`)
	}
	return pieces
}
