package v1

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service/registry"
)

// selection has the parameters node-meta, near, tag and passing.
type selection struct {
	meta      []string // each "key:value"
	instances registry.Selection
	near      string
}

func (c *call) selection() selection {
	tags := slices.DeleteFunc(c.query["tag"], func(tag string) bool { return tag == "" })
	s := selection{
		meta:      c.query["node-meta"],
		instances: registry.Selection{Tags: tags, FoldTags: true},
		near:      c.query.Get("near"),
	}
	if enabled(c.query, "passing") {
		s.instances.Worst = record.Status_PASSING
	}
	return s
}

// takesNode reports whether a node has all metadata that the request asks for.
func (s *selection) takesNode(n *record.Node) bool {
	for _, want := range s.meta {
		key, value, _ := strings.Cut(want, ":")
		if !slices.ContainsFunc(n.Meta, func(p *record.Pair) bool { return p.Key == key && p.Value == value }) {
			return false
		}
	}
	return true
}

// takes reports whether an instance has the status and all tags, and its node all metadata.
func (s *selection) takes(in registrystate.Instance, n *record.Node) bool {
	return s.instances.Matches(in) && s.takesNode(n)
}

// nearest moves the elements on the node of the parameter near to the front. Konsul does not
// measure distances between nodes.
func (v *catalogView) nearest[T any](s *selection, all iter.Seq[T], nodeOf func(T) string) iter.Seq[T] {
	near := v.c.agent()
	if s.near != "_agent" {
		near = v.NodeNamed(s.near).GetId()
	} else if host := v.c.Caller().Host(); host != "" {
		near = v.NodeNamed(host).GetId()
	}
	if near == "" {
		return all
	}
	return func(yield func(T) bool) {
		for _, front := range [...]bool{true, false} {
			for element := range all {
				if keys.SameName(nodeOf(element), near) == front && !yield(element) {
					return
				}
			}
		}
	}
}

func idOfNode(n *record.Node) string                  { return n.Id }
func nodeOfInstance(in registrystate.Instance) string { return in.Node }

// catalogDatacenters is GET /v1/catalog/datacenters.
func (c *call) catalogDatacenters() error { return c.reply([]string{c.frontend.datacenter()}) }

// catalogNodes is GET /v1/catalog/nodes.
func (c *call) catalogNodes() error {
	wanted := c.selection()
	return c.respondList(registrystate.Scope{Nodes: true}, func(v *catalogView, l *list) error {
		for n := range v.nearest(&wanted, v.Nodes(), idOfNode) {
			n = complete(n)
			if !wanted.takesNode(n) {
				continue
			}
			l.element = c.frontend.appendNode(l.element[:0], n)
			if err := l.add(l.element); err != nil {
				return err
			}
		}
		return nil
	})
}

// catalogServices is GET /v1/catalog/services: the tags of each service.
func (c *call) catalogServices() error {
	wanted := c.selection()
	selects := len(wanted.meta)+len(wanted.instances.Tags) > 0 || wanted.instances.Worst != 0 ||
		c.query.Get("filter") != ""
	return c.respondList(registrystate.Scope{Names: !selects}, func(v *catalogView, l *list) error {
		tagsOf := func(name string) (tags []string, listed bool, err error) {
			if selects {
				return v.selectedTags(name, &wanted, l.filter) // it selects instances
			}
			return v.Tags(name), true, nil
		}
		l.asObject()
		for name := range v.serviceNames() {
			tags, listed, err := tagsOf(name)
			if listed && err == nil {
				err = l.addStrings(name, tags)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// serviceNames returns the names of all services, that of the members included.
func (v *catalogView) serviceNames() iter.Seq[string] {
	var members []string
	if len(v.MemberInstances()) > 0 && v.Service(registrystate.MemberService).Instances == 0 {
		members = []string{registrystate.MemberService}
	}
	return seq.Concat(slices.Values(members), func(yield func(string) bool) {
		for s := range v.Services() {
			if !yield(s.Name) {
				return
			}
		}
	})
}

// selectedTags returns the tags of the selected instances of a service, and whether there is one.
func (v *catalogView) selectedTags(name string, wanted *selection, f *filter) (tags []string, found bool, err error) {
	all := map[string]bool{}
	isNew := func(tag string) bool { return !all[tag] }
	for in := range v.instancesOf(name) {
		n := v.node(in.Node)
		// An instance without a new tag cannot change the result.
		takes := wanted.takes(in, n) && (!found || slices.ContainsFunc(in.Tags, isNew))
		if takes && f != nil {
			takes, err = f.takes(v.c.frontend.appendCatalogService(nil, n, in.Service))
			if err != nil {
				return nil, false, err
			}
		}
		if !takes {
			continue
		}
		found = true
		for _, tag := range in.Tags {
			all[tag] = true
			if len(all) == registrystate.MaxListedTags {
				return slices.Sorted(maps.Keys(all)), true, nil
			}
		}
	}
	return slices.Sorted(maps.Keys(all)), found, nil
}

// respondInstances responds with a list for the service in the path. It calls add for each instance
// that the request selects.
func (c *call) respondInstances(add func(*catalogView, *list, *record.Node, registrystate.Instance) error) error {
	name := c.Param("name")
	wanted := c.selection()
	return c.respondList(registrystate.Scope{Service: name}, func(v *catalogView, l *list) error {
		for in := range v.nearest(&wanted, v.instancesOf(name), nodeOfInstance) {
			if n := v.node(in.Node); wanted.takes(in, n) {
				if err := add(v, l, n, in); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// catalogService is GET /v1/catalog/service/{name}: the instances of a service.
func (c *call) catalogService() error {
	return c.respondInstances(func(_ *catalogView, l *list, n *record.Node, in registrystate.Instance) error {
		l.element = c.frontend.appendCatalogService(l.element[:0], n, in.Service)
		return l.add(l.element)
	})
}

// catalogNode is GET /v1/catalog/node/{node}: the services are an object.
func (c *call) catalogNode() error { return c.servicesOfNode("null", true) }

// catalogNodeServices is GET /v1/catalog/node-services/{node}: the services are an array.
func (c *call) catalogNodeServices() error {
	return c.servicesOfNode(`{"Node":null,"Services":[]}`, false)
}

// servicesOfNode responds with the node in the path and its services, or with missing if there is
// no such node.
func (c *call) servicesOfNode(missing string, byID bool) error {
	name := c.Param("node")
	wanted := c.selection()
	filter, err := c.filter()
	if err != nil {
		return err
	}
	return c.respond(registrystate.Scope{Node: name}, func(v *catalogView) error {
		n := v.NodeNamed(name)
		if n == nil || !wanted.takesNode(complete(n)) {
			c.Out = append(c.Out, missing...)
			return nil
		}
		c.Out = append(c.frontend.appendNode(append(c.Out, `{"Node":`...), complete(n)), `,"Services":[`...)
		l := &list{c: c, closer: ']', filter: filter}
		if byID {
			l.asObject()
		}
		err := l.addInstances(v.on(n), func(dst []byte, s *record.Service) []byte {
			return c.frontend.appendService(dst, n, s, catalogDefaults)
		})
		l.close()
		c.Out = append(c.Out, '}')
		return err
	})
}

// addInstances adds instances of one node that are ordered by node-local id. The native API allows
// several with one id, and an object gets only the first of them.
func (l *list) addInstances(
	all iter.Seq[registrystate.Instance], appendInstance func([]byte, *record.Service) []byte,
) error {
	last := ""
	for in := range all {
		id := registrystate.ServiceID(in.Service)
		if l.closer == '}' && id == last {
			continue
		}
		last = id
		l.element = appendInstance(l.element[:0], in.Service)
		if err := l.addNamed(id, l.element); err != nil {
			return err
		}
	}
	return nil
}
