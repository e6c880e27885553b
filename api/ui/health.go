package ui

import (
	"iter"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service/registry"
)

// tally counts instances or checks by their status.
type tally struct{ Total, Warning, Critical int }

// Passing returns the number of those that pass.
func (t tally) Passing() int { return t.Total - t.Warning - t.Critical }

// with returns the tally with one more item.
func (t tally) with(status record.Status) tally {
	t.Total++
	switch status {
	case record.Status_WARNING:
		t.Warning++
	case record.Status_CRITICAL:
		t.Critical++
	}
	return t
}

func countFailing(notPassing iter.Seq[registrystate.Instance]) (t tally) {
	for in := range notPassing {
		t = t.with(in.Status())
	}
	return t
}

// failingFirst returns the critical items of failing, then its warnings, and then the passing items
// of all. It collects nothing, and does not search for a status that t has not counted.
func failingFirst[T any](failing, all iter.Seq[T], t tally, status func(T) record.Status) iter.Seq[T] {
	var lists []iter.Seq[T]
	add := func(n int, from iter.Seq[T], want record.Status) {
		if n > 0 {
			lists = append(lists, seq.Where(from, func(item T) bool { return status(item) == want }))
		}
	}
	add(t.Critical, failing, record.Status_CRITICAL)
	add(t.Warning, failing, record.Status_WARNING)
	add(t.Passing(), all, record.Status_PASSING)
	return seq.Concat(lists...)
}

// registryPage makes the rows of one page about services or nodes.
type registryPage struct {
	c      *call
	v      *registry.View
	filter string // in lower case
	// inherited caches inheritedReasons, because many rows may have the same node.
	inherited map[string]reasons
}

func newRegistryPage(c *call, v *registry.View) *registryPage {
	return &registryPage{
		c:         c,
		v:         v,
		filter:    strings.ToLower(strings.TrimSpace(c.get("q"))),
		inherited: map[string]reasons{},
	}
}

// matches reports whether one of the texts contains the filter.
func (p *registryPage) matches(texts ...string) bool {
	return slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(strings.ToLower(s), p.filter) })
}

func (p *registryPage) matchesPairs(pairs []*record.Pair) bool {
	return slices.ContainsFunc(pairs, func(pair *record.Pair) bool { return p.matches(pair.Key + "=" + pair.Value) })
}

// checkResult is a check with the target and the output that the token may read.
type checkResult struct {
	*record.Check
	ShownTarget, ShownOutput string
	// Hidden is set if the check has an output that the token may not read.
	Hidden bool
	// Maintenance is set for the check of a maintenance, Lost for that of a lost member, and Lease
	// for that of a host agent.
	Maintenance, Lost, Lease bool
	// OfNode is set if the check belongs to a node.
	OfNode  bool
	TTL     time.Duration
	Changed time.Time
}

// resultOf returns the result of a check of a service, or of a node if service is "".
func (p *registryPage) resultOf(service string, check *record.Check) checkResult {
	output := registry.CheckOutput(p.c.Caller(), service, check)
	ofNode := service == ""
	return checkResult{
		Check:       check,
		ShownTarget: registry.ShownTarget(check.Target),
		ShownOutput: output,
		Hidden:      output != check.Output,
		Lease:       ofNode && check.Id == registrystate.SerfHealth && check.Kind == record.Check_TTL,
		Maintenance: registrystate.IsMaintenance(check),
		OfNode:      ofNode,
		TTL:         time.Duration(check.Ttl),
		Changed:     record.WallTime(check.Time),
	}
}

func checksFailingFirst(all iter.Seq[*record.Check]) (_ iter.Seq[*record.Check], t tally) {
	for check := range all {
		t = t.with(check.Status)
	}
	return failingFirst(all, all, t, (*record.Check).GetStatus), t
}

// checks returns a page of the checks of a service, or of a node if service is "".
func (p *registryPage) checks(service string, all iter.Seq[*record.Check]) part[checkResult] {
	sorted, _ := checksFailingFirst(all)
	row := func(check *record.Check) checkResult { return p.resultOf(service, check) }
	return p.c.paginate("checks", sorted, row)
}

// maxReasons bounds the checks that a row shows of an instance, and those of a node.
const maxReasons = 3

// reasons explains why an instance or a node does not pass. It has the worst of the failing checks,
// and the number of the others.
type reasons struct {
	Shown []checkResult
	More  int
}

// reasonsAmong selects the reasons from the checks of a service, or of a node if service is "".
func (p *registryPage) reasonsAmong(service string, all iter.Seq[*record.Check]) (r reasons) {
	fails := func(check *record.Check) bool { return check.Status > record.Status_PASSING }
	sorted, t := checksFailingFirst(seq.Where(all, fails))
	for check := range sorted {
		r.Shown = append(r.Shown, p.resultOf(service, check))
		if len(r.Shown) == maxReasons {
			break
		}
	}
	r.More = t.Total - len(r.Shown)
	return r
}

// nodeReasons selects the reasons from the checks of a node. If the node is a lost member, that
// reason comes first.
func (p *registryPage) nodeReasons(n *record.Node, checks iter.Seq[*record.Check]) reasons {
	r := p.reasonsAmong("", checks)
	if n.Member && n.Lost {
		lost := checkResult{Check: registrystate.MemberCheck(n), OfNode: true, Lost: true}
		r.Shown = slices.Insert(r.Shown, 0, lost)
	}
	return r
}

// inheritedReasons returns the reasons that a node passes on to its instances.
func (p *registryPage) inheritedReasons(node string) reasons {
	r, known := p.inherited[node]
	if !known {
		r = p.nodeReasons(p.v.Node(node), slices.Values(p.v.InheritedChecks(node)))
		p.inherited[node] = r
	}
	return r
}

// instanceRow is an instance together with the reasons for its status.
type instanceRow struct {
	registrystate.Instance
	Endpoint, NodeName string
	// ShowsNode is set if the token may read the node. Otherwise Inherited is empty, and
	// HiddenReason is set if the node does not pass.
	ShowsNode, HiddenReason bool
	Shared, OutOfRotation   bool
	Own, Inherited          reasons
	At                      uint64 // the index for links
}

func (p *registryPage) describeInstance(in registrystate.Instance) instanceRow {
	out := instanceRow{
		Instance:      in,
		Endpoint:      endpoint(in),
		NodeName:      p.v.NodeName(in.Node),
		ShowsNode:     p.v.ShowsNode(in.Node),
		Shared:        in.Node == record.SharedNode,
		OutOfRotation: slices.ContainsFunc(in.Checks, registrystate.IsMaintenance),
		Own:           p.reasonsAmong(in.Name, slices.Values(in.Checks)),
		At:            p.c.at,
	}
	switch {
	case in.NodeStatus <= record.Status_PASSING:
	case !out.ShowsNode:
		out.HiddenReason = true
	default:
		out.Inherited = p.inheritedReasons(in.Node)
	}
	return out
}

func endpoint(in registrystate.Instance) string {
	if in.Port == 0 {
		return in.Address
	}
	return net.JoinHostPort(in.Address, strconv.Itoa(int(in.Port)))
}
