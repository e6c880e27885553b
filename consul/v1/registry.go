package v1

import (
	"iter"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

// apiVersion is the version of Consul whose API this is. Clients see it as the version of every
// node.
const apiVersion = "1.21.0"

// catalogView is a view of the registry in Consul's terms.
type catalogView struct {
	*registry.View
	c *call
	// members caches the results of complete, by id.
	members map[string]*record.Node
}

// agent returns the id of the node that /v1/agent means for this caller.
func (c *call) agent() string { return c.frontend.agent.AgentOf(c.Caller()) }

func (c *call) catalogOf(v *registry.View) *catalogView {
	return &catalogView{View: v, c: c, members: map[string]*record.Node{}}
}

// catalog opens the registry for a request that does not block, and sets the headers. The caller
// closes it.
func (c *call) catalog() (*catalogView, error) {
	c.frontend.node.AwaitOwnNode(c.Context())
	v, err := c.frontend.reader.Open(c.Context(), c.Caller(), service.ReadOptions{
		Stale:    c.read.Stale,
		MaxStale: c.read.MaxStale,
	})
	if err != nil {
		return nil, err
	}
	c.describe(v.Index())
	return c.catalogOf(v), nil
}

// respond responds to a read of a scope, which may be a blocking query; see api.Request.Respond.
func (c *call) respond(scope registrystate.Scope, encode func(*catalogView) error) error {
	c.frontend.node.AwaitOwnNode(c.Context())
	if err := c.checkIndex(); err != nil {
		return err
	}
	q := registry.Query{ReadOptions: c.read, Scope: scope, Key: c.agent()}
	if c.query.Get("near") == "_agent" { // all other queries of host agents can share their responses
		q.Key += " " + c.Caller().Host()
	}
	return c.Respond(c.frontend.reader, q, c.describe, func(v *registry.View) error { return encode(c.catalogOf(v)) })
}

// respondList is respond for a list without the elements that the request's filter leaves out.
func (c *call) respondList(scope registrystate.Scope, fill func(*catalogView, *list) error) error {
	filter, err := c.filter()
	if err != nil {
		return err
	}
	return c.respond(scope, func(v *catalogView) error {
		l := c.list()
		l.filter = filter
		defer l.close()
		return fill(v, l)
	})
}

// node returns the node with an id as responses have it.
func (v *catalogView) node(id string) *record.Node {
	n := v.members[id]
	if n == nil {
		n = complete(v.Node(id))
		if n.Member {
			v.members[id] = n
		}
	}
	return n
}

func byName(a, b *record.Node) int { return strings.Compare(keys.Fold(a.Name), keys.Fold(b.Name)) }

// checksOf returns the checks of a node, without those of its services. It may omit those that do
// not have a status, unless that is 0.
func (v *catalogView) checksOf(n *record.Node, status record.Status) (all []*record.Check) {
	if n.IsAgent() {
		all = append(all, registrystate.MemberCheck(n))
	}
	if status > record.Status_PASSING {
		return slices.AppendSeq(all, v.FailingNodeChecks(n.Id))
	}
	for _, check := range v.NodeChecks(n.Id) {
		all = append(all, check)
	}
	return all
}

// inheritedChecks returns the checks of its node n that count for the status of an instance. Many
// clients derive the status from the list of checks, so a placeholder stands for a failing check
// that the token may not read.
func (v *catalogView) inheritedChecks(n *record.Node, in registrystate.Instance) []*record.Check {
	if !in.DependsOnNode || in.Node == "" {
		return nil
	}
	checks := v.InheritedChecks(n.Id)
	if n.IsAgent() {
		checks = slices.Insert(checks, 0, registrystate.MemberCheck(n))
	}
	if registrystate.Worst(checks) < in.NodeStatus {
		checks = append(checks, omittedChecks(in.NodeStatus))
	}
	return checks
}

// omittedChecks returns the placeholder for the checks of a node that a response does not list.
func omittedChecks(worst record.Status) *record.Check {
	return &record.Check{
		Id:     "konsul:node-check",
		Name:   "A check of the node",
		Kind:   record.Check_PASSIVE,
		Status: worst,
	}
}

// instancesOf returns the instances of a service.
func (v *catalogView) instancesOf(name string) iter.Seq[registrystate.Instance] {
	if keys.SameName(name, registrystate.MemberService) {
		return seq.Concat(slices.Values(v.MemberInstances()), v.Instances(name))
	}
	return v.Instances(name)
}

// on returns all instances on a node.
func (v *catalogView) on(n *record.Node) iter.Seq[registrystate.Instance] {
	members := slices.DeleteFunc(v.MemberInstances(), func(in registrystate.Instance) bool { return in.Node != n.Id })
	return seq.Concat(slices.Values(members), v.LocalInstances(n.Id))
}
