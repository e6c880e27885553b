package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// errTakenOver means that a host agent has taken over a node during the pass.
var errTakenOver = errors.New("the node has a new owner")

// member is a server or a host agent of Konsul. The zero value is neither.
type member struct {
	Name   string
	Status int
	Tags   struct{ Role string }
}

func (m member) isServer() bool { return m.Tags.Role == "consul" }
func (m member) isHost() bool   { return m.Tags.Role == "node" }
func (m member) isAlive() bool  { return m.Status == 1 }

// services copies the nodes and their instances. Their checks get the status that they have in
// Consul; the next pass brings it up to date.
func (c *copier) services(ctx context.Context) error {
	last, err := c.last.instances()
	if err != nil {
		return err
	}
	sums := map[string]map[string]uint64{}
	for _, r := range last {
		if sums[r.Node] == nil {
			sums[r.Node] = map[string]uint64{}
		}
		sums[r.Node][r.ID] = r.Sum
	}
	failed := c.nodes(ctx, sums)
	for name, ofNode := range sums {
		for id, sum := range ofNode {
			if err := c.state.add(&copied{Instance: &copiedInstance{name, id, sum}}); err != nil {
				return errors.Join(failed, err)
			}
		}
	}
	return failed
}

// nodes copies each node. It updates sums, which has nodeCopy.sums for each name.
func (c *copier) nodes(ctx context.Context, sums map[string]map[string]uint64) error {
	unread := map[string]bool{}
	skip := func(service string, err error) {
		unread[strings.ToLower(service)] = true
		c.report.unreadable("service "+service, err)
	}
	// The members are read second. So a host agent that is not among them has changed the id of
	// its node since the catalog was read, which nodeCopy.put detects.
	have, err := c.o.Catalog.readCatalog(ctx, func(*instance) bool { return true }, skip)
	if err != nil {
		return err
	}
	members, err := c.members(ctx)
	if err != nil {
		return err
	}
	want, err := c.from.readCatalog(ctx, c.accept, skip)
	if err != nil {
		return err
	}
	for name := range want {
		if sums[name] == nil {
			sums[name] = map[string]uint64{}
		}
	}
	// The nodes that Consul no longer has come first, because a renamed node needs its old id.
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(sums)), func(name string) bool { return want[name] != nil })
	for _, name := range slices.Concat(gone, slices.Sorted(maps.Keys(want))) {
		n := nodeCopy{
			copier: c,
			name:   name,
			member: members[name],
			want:   want[name],
			have:   have[name],
			sums:   sums[name],
			unread: unread,
		}
		if stored := n.have[nodeItself]; stored != nil {
			n.name = stored.nodeName // Konsul ignores case in fewer alphabets than Consul
		}
		if err := n.run(ctx); err != nil && !errors.Is(err, errTakenOver) {
			return err
		}
	}
	return nil
}

// members returns the members of Konsul by their names in lower case.
func (c *copier) members(ctx context.Context) (map[string]member, error) {
	var all []member
	if err := c.o.Catalog.getJSON(ctx, "/v1/agent/members", &all); err != nil {
		return nil, fmt.Errorf("listing the members of the cluster: %w", err)
	}
	if c.o.Catalog.filtered {
		return nil, fmt.Errorf("the token for Konsul must read all members, nodes and services, "+
			"to find the hosts that have moved; %s", c.o.Catalog.Advice)
	}
	members := make(map[string]member, len(all))
	for _, m := range all {
		members[strings.ToLower(m.Name)] = m
	}
	return members, nil
}

// accept reports what Konsul lacks of an instance, and returns false if it is part of the mesh.
func (c *copier) accept(in *instance) bool {
	name := in.Node.text("Node")
	if kind := in.Service.text("Kind"); kind != "" && kind != "typical" {
		c.report.leave("proxies and gateways", in.Service.text("ID")+" on "+name)
		return false
	}
	c.surveyChecks(in)
	return true
}

// nodeCopy copies one node with its instances.
type nodeCopy struct {
	*copier
	name   string
	member member
	// want is the node in Consul, and have that in Konsul; nil = there is none.
	want, have node
	// sums has the checksums of the registrations that were copied, by the same ids as want.
	sums map[string]uint64
	// unread has the services whose instances are unknown, by their names in lower case.
	unread map[string]bool
	// verified means that put has checked the owner of the node.
	verified bool
}

func (n *nodeCopy) run(ctx context.Context) error {
	if n.member.isHost() {
		// The agent owns all records on its node, whatever Consul still says about it.
		clear(n.sums)
		if !n.hasMovedBack() {
			if n.want != nil {
				n.report.Moved.add(n.member.Name, "")
			}
			return nil
		}
		if err := n.put(ctx, "deregister", map[string]string{"Node": n.name}); err != nil {
			return fmt.Errorf("removing host %q, which has returned to Consul: %w", n.name, err)
		}
		n.have = nil
	}
	if n.member.isServer() {
		// Copies on a server would ignore the checks of their node in Consul. No pass could delete
		// them either, because they look like the registrations of the server's own programs.
		clear(n.sums)
		if len(n.want) > 1 {
			n.report.Refused.add(n.describe(nodeItself)+" with its services",
				"a server of Konsul has this name: restart that server with another node.name")
		}
		return nil
	}
	if err := n.registerAll(ctx); err != nil {
		return err
	}
	return n.deregisterRest(ctx)
}

// hasMovedBack reports whether the host agent has stopped without leaving, and Consul's agent runs.
func (n *nodeCopy) hasMovedBack() bool {
	inConsul := n.want[nodeItself]
	return n.mayDelete() && !n.member.isAlive() && inConsul != nil && inConsul.statuses["serfHealth"] == "passing"
}

// mayDelete is false for a token that reads only a part: Consul may still have what is missing.
func (n *nodeCopy) mayDelete() bool { return n.o.Delete && !n.from.filtered }

// registerAll registers the node, whose id sorts first, and then its instances.
func (n *nodeCopy) registerAll(ctx context.Context) error {
	for _, id := range slices.Sorted(maps.Keys(n.want)) {
		if n.isUnchanged(id) {
			n.counts(id).Unchanged++
			continue
		}
		switch err := n.register(ctx, id); {
		case err == nil:
			n.counts(id).Copied++
		case !errors.As(err, new(refusedError)):
			return fmt.Errorf("registering %s: %w", n.describe(id), err)
		case id == nodeItself: // without its checks, the instances could seem healthy
			n.report.Refused.add(n.describe(id)+" with its services", err.Error())
			return nil
		default:
			n.report.Refused.add(n.describe(id), err.Error())
		}
	}
	return nil
}

// isUnchanged reports whether the last pass has copied the same, and Konsul still has it. A restore
// can have removed it, or a host agent that came and left.
func (n *nodeCopy) isUnchanged(id string) bool {
	want, have := n.want[id], n.have[id]
	return n.sums[id] == want.sum() && have != nil && maps.Equal(have.statuses, want.statuses)
}

// register also removes the checks that Consul no longer has: a registration keeps them, and a
// critical one would keep the instance out of use.
func (n *nodeCopy) register(ctx context.Context, id string) error {
	want, have := n.want[id], n.have[id]
	if err := n.put(ctx, "register", want.body); err != nil {
		return err
	}
	n.sums[id] = want.sum()
	if have == nil {
		return nil
	}
	for check := range have.statuses {
		if _, exists := want.statuses[check]; exists {
			continue
		}
		if err := n.put(ctx, "deregister", map[string]string{"Node": n.name, "CheckID": check}); err != nil {
			return err
		}
	}
	return nil
}

// deregisterRest handles the copied instances that Consul no longer has, and then the node.
func (n *nodeCopy) deregisterRest(ctx context.Context) error {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(n.sums))) {
		hasInstances := id == nodeItself && len(n.have) > 1
		switch {
		case n.want[id] != nil:
		case n.have[id] == nil:
			delete(n.sums, id)
		case id != nodeItself && n.unread[n.have[id].service]:
		case !n.mayDelete(), hasInstances:
			n.counts(id).Gone++
		default:
			if err := n.put(ctx, "deregister", map[string]string{"Node": n.name, "ServiceID": id}); err != nil {
				return fmt.Errorf("deregistering %s: %w", n.describe(id), err)
			}
			n.counts(id).Deleted++
			delete(n.sums, id)
			delete(n.have, id)
		}
	}
	return nil
}

// put changes the node in Konsul's catalog. Error: errTakenOver.
//
// A host agent typically starts just when its node disappears from Consul, so put looks at the node
// again before its first change. An agent that starts even later repairs its records itself.
func (n *nodeCopy) put(ctx context.Context, action string, body any) error {
	if n.o.DryRun {
		return nil
	}
	if !n.verified {
		var now struct{ Node struct{ ID string } }
		if err := n.o.Catalog.getJSON(ctx, "/v1/catalog/node/"+n.name, &now); err != nil {
			return err
		}
		before := n.have[nodeItself]
		if now.Node.ID != "" && (before == nil || before.nodeID != now.Node.ID) {
			return errTakenOver
		}
		n.verified = true
	}
	return n.o.Catalog.put(ctx, "/v1/catalog/"+action, body)
}

func (n *nodeCopy) counts(id string) *Counts {
	if id == nodeItself {
		return &n.report.Nodes
	}
	return &n.report.Services
}

func (n *nodeCopy) describe(id string) string {
	if id == nodeItself {
		return "node " + n.name
	}
	return "service " + id + " of node " + n.name
}
