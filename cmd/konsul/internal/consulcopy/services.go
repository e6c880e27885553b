package consulcopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"slices"
)

// serverService is the service that Consul's servers register for themselves.
const serverService = "consul"

// object is a part of a registration. Parts that this package does not know are copied as they are.
type object map[string]json.RawMessage

func (o object) text(name string) (s string) {
	_ = json.Unmarshal(o[name], &s) // treat a value that is not a string as missing
	return s
}

// pick returns only the named fields that are set.
func (o object) pick(names ...string) object {
	out := object{}
	for _, name := range names {
		if value, set := o[name]; set && string(value) != "null" {
			out[name] = value
		}
	}
	return out
}

// omit returns the fields without the named ones, and without those that a registration cannot
// have.
func (o object) omit(names ...string) object {
	out := maps.Clone(o)
	for _, name := range append(names, "CreateIndex", "ModifyIndex", "Namespace", "Partition", "PeerName") {
		delete(out, name)
	}
	return out
}

// instance is an instance of a service as /v1/health/service has it.
type instance struct {
	Node, Service object
	Checks        []object
}

// registration returns the body for /v1/catalog/register: the instance with its checks and its
// node.
func (in *instance) registration() object {
	out := in.Node.pick("ID", "Node", "Address", "TaggedAddresses")
	if meta, set := in.Node["Meta"]; set {
		out["NodeMeta"] = meta
	}
	checks := make([]object, len(in.Checks))
	for i, check := range in.Checks {
		checks[i] = check.omit("ServiceTags", "ExposedPort")
	}
	out["Service"], _ = json.Marshal(in.Service.omit()) // raw JSON can be encoded
	out["Checks"], _ = json.Marshal(checks)
	return out
}

// services copies the instances of all services. Their checks get the status that they have in
// Consul; the next pass brings it up to date.
func (c *copier) services(ctx context.Context) error {
	last, err := c.last.instances()
	if err != nil {
		return err
	}
	rest := make(map[copiedInstance]bool, len(last)) // the instances that this pass has not found
	for _, r := range last {
		rest[r] = true
	}
	c.members, err = c.membersOf(ctx)
	if err != nil {
		return err
	}
	err = c.eachInstance(ctx, func(in *instance) error { return c.instance(ctx, in, rest) })
	if err == nil {
		err = c.deregister(ctx, rest)
	}
	for r := range rest {
		err = errors.Join(err, c.state.add(&copied{Instance: &r}))
	}
	return err
}

func (c *copier) eachInstance(ctx context.Context, fn func(*instance) error) error {
	var names map[string][]string
	err := c.from.get(ctx, "/v1/catalog/services", "", func(in io.Reader) error {
		names = nil
		return json.NewDecoder(in).Decode(&names)
	})
	if err != nil {
		return fmt.Errorf("listing the services of Consul: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if name == serverService {
			continue
		}
		var all []*instance
		err := c.from.get(ctx, "/v1/health/service/"+name, "", func(in io.Reader) error {
			all = nil
			return json.NewDecoder(in).Decode(&all)
		})
		if err != nil {
			return fmt.Errorf("reading service %q from Consul: %w", name, err)
		}
		for _, in := range all {
			if err := fn(in); err != nil {
				return err
			}
		}
	}
	return nil
}

// instance registers an instance unless the last pass has registered the same.
func (c *copier) instance(ctx context.Context, in *instance, rest map[copiedInstance]bool) error {
	if c.members[in.Node.text("Node")] {
		in.Checks = slices.DeleteFunc(in.Checks, func(check object) bool { return check.text("ServiceID") == "" })
		if address := in.Node["Address"]; in.Service != nil && in.Service.text("Address") == "" { // the member may have another
			in.Service["Address"] = address
		}
	}
	doc := in.registration()
	text, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	sum := fnv.New64a()
	sum.Write(text)
	now := copiedInstance{in.Node.text("Node"), in.Service.text("ID"), sum.Sum64()}
	if rest[now] {
		c.report.Services.Unchanged++
	} else {
		if !c.o.DryRun {
			err = c.o.Catalog.put(ctx, "/v1/catalog/register", doc)
		}
		if err == nil && !c.o.DryRun {
			err = c.dropChecks(ctx, in, now)
		}
		var refused refusedError
		if errors.As(err, &refused) {
			c.report.Refused.add(fmt.Sprintf("service %s of node %s", now.ID, now.Node), refused.Error())
			return nil
		}
		if err != nil {
			return fmt.Errorf("registering %q of node %q: %w", now.ID, now.Node, err)
		}
		c.report.Services.Copied++
	}
	maps.DeleteFunc(rest, func(r copiedInstance, _ bool) bool { return r.Node == now.Node && r.ID == now.ID })
	return c.state.add(&copied{Instance: &now})
}

// membersOf returns the names of the nodes that Konsul has itself. One of them may be on the
// machine of a node of Consul, and have its name. It then gets the services of that node, but not
// the checks, because it has its own.
func (c *copier) membersOf(ctx context.Context) (map[string]bool, error) {
	var all []struct{ Name string }
	err := c.o.Catalog.get(ctx, "/v1/agent/members", "", func(in io.Reader) error { return json.NewDecoder(in).Decode(&all) })
	if err != nil {
		return nil, fmt.Errorf("listing the members of the cluster: %w", err)
	}
	members := make(map[string]bool, len(all))
	for _, m := range all {
		members[m.Name] = true
	}
	return members, nil
}

// dropChecks removes the checks that an instance or its node has in Konsul and no longer in Consul:
// a registration keeps them, and a critical one would keep the instance out of use.
func (c *copier) dropChecks(ctx context.Context, in *instance, now copiedInstance) error {
	var all []struct{ CheckID, ServiceID string }
	err := c.o.Catalog.get(ctx, "/v1/health/node/"+now.Node, "", func(in io.Reader) error { return json.NewDecoder(in).Decode(&all) })
	if err != nil {
		return err
	}
	for _, check := range all {
		ours := check.ServiceID == now.ID || (check.ServiceID == "" && !c.members[now.Node])
		if !ours || slices.ContainsFunc(in.Checks, func(o object) bool { return o.text("CheckID") == check.CheckID }) {
			continue
		}
		if err := c.o.Catalog.put(ctx, "/v1/catalog/deregister", map[string]string{"Node": now.Node, "CheckID": check.CheckID}); err != nil {
			return err
		}
	}
	return nil
}

// deregister handles the instances that Consul no longer has.
func (c *copier) deregister(ctx context.Context, rest map[copiedInstance]bool) error {
	if !c.o.Delete || c.from.filtered { // or that the token may no longer see
		c.report.Services.Gone += uint64(len(rest))
		return nil
	}
	for r := range rest {
		if c.members[r.Node] { // the program may have moved over, and registered itself under the same id
			c.report.Services.Gone++
			continue
		}
		if !c.o.DryRun {
			err := c.o.Catalog.put(ctx, "/v1/catalog/deregister", map[string]string{"Node": r.Node, "ServiceID": r.ID})
			if err != nil {
				return fmt.Errorf("deregistering %q of node %q: %w", r.ID, r.Node, err)
			}
		}
		c.report.Services.Deleted++
		delete(rest, r)
	}
	return nil
}
