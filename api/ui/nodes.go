package ui

import (
	"iter"
	"net/http"
	"slices"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/seq"
)

// node is a node of the registry together with the reasons for its status.
type node struct {
	*record.Node
	Status         record.Status
	Reasons        reasons
	Instances      int
	Shared, Former bool
	HostAgent      bool
}

func nodesPage(c *call) error {
	v, err := c.ui.svc.Registry.Open(c.Context(), c.Caller(), c.readOptions())
	if err != nil {
		return err
	}
	defer v.Close()
	p := newRegistryPage(c, v)
	var failing tally
	for n := range v.FailingNodes() {
		failing = failing.with(p.nodeStatus(n))
	}
	order := failing
	order.Total++ // the passing nodes are not counted, and there may be some
	found := seq.Where(failingFirst(v.FailingNodes(), v.Nodes(), order, p.nodeStatus), p.matchesNode)
	return c.page("nodes", "Nodes", data{"Failing": failing, "Nodes": c.paginate("skip", found, p.node)})
}

func (p *registryPage) matchesNode(n *record.Node) bool {
	return p.matches(n.Name, n.Id, n.Address) || p.matchesPairs(n.Meta)
}

// nodeStatus returns the worst status among all checks of a node. The shared node passes only some
// of them on to its instances.
func (p *registryPage) nodeStatus(n *record.Node) record.Status {
	status := p.v.NodeStatus(n.Id)
	if n.Id == record.SharedNode {
		for check := range p.v.FailingNodeChecks(n.Id) {
			status = max(status, check.Status)
		}
	}
	return status
}

func (p *registryPage) storedChecks(n *record.Node) iter.Seq[*record.Check] {
	return func(yield func(*record.Check) bool) {
		for _, check := range p.v.NodeChecks(n.Id) {
			if !yield(check) {
				return
			}
		}
	}
}

func (p *registryPage) node(n *record.Node) node {
	out := node{
		Node:      n,
		Status:    p.nodeStatus(n),
		Instances: p.v.CountOn(n.Id),
		Shared:    n.Id == record.SharedNode,
		Former:    registry.Former(n),
	}
	out.HostAgent = p.v.HasHostAgent(n.Id)
	if out.Status != record.Status_PASSING {
		out.Reasons = p.nodeReasons(n, p.v.FailingNodeChecks(n.Id))
	}
	return out
}

// nodePage shows the node whose id is in the parameter name.
func nodePage(c *call) error {
	v, err := c.ui.svc.Registry.Open(c.Context(), c.Caller(), c.readOptions())
	if err != nil {
		return err
	}
	defer v.Close()
	n := v.Node(c.get("name"))
	if !n.Registered() && v.CountOn(n.Id) == 0 { // a new member has instances before its record
		return api.Fail(http.StatusNotFound, "not_found", "the catalog has no node with this id")
	}
	p := newRegistryPage(c, v)
	shown := p.node(n)
	checks := p.storedChecks(n)
	if n.Member {
		checks = seq.Concat(slices.Values([]*record.Check{registry.MemberCheck(n)}), checks)
	}
	d := p.instances(v.NotPassingOn(n.Id), v.InstancesOn(n.Id), shown.Instances)
	d["Host"] = shown
	d["Checks"] = p.checks("", checks)
	return c.page("node", quote(n.Name), d)
}

// nodeName returns the present name of the node with an id, ready to be shown.
func (c *call) nodeName(id string) string { return quote(c.ui.svc.Registry.NodeName(c.Caller(), id)) }
