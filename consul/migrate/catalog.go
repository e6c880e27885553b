package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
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

// catalog has the nodes of Consul or of Konsul, by their names in lower case.
type catalog map[string]node

// node has the instances on a node by their ids, and the node itself under nodeItself.
type node map[string]*registration

// nodeItself stands for a node where the id of an instance is expected.
const nodeItself = ""

// registration is a node or an instance, with its own checks.
type registration struct {
	nodeID, nodeName string
	// service is the name of an instance's service, in lower case.
	service string
	// body is for /v1/catalog/register.
	body json.RawMessage
	// statuses are those of the checks, by their ids.
	statuses map[string]string
}

func (r *registration) sum() uint64 {
	h := fnv.New64a()
	h.Write(r.body)
	return h.Sum64()
}

// instance is an instance of a service as /v1/health/service has it.
type instance struct {
	Node, Service object
	Checks        []object
}

// addNode adds or replaces the registration of a node. It ignores the checks of instances.
func (c catalog) addNode(n object, checks []object) {
	body := n.pick("ID", "Node", "Address", "TaggedAddresses")
	if meta, set := n["Meta"]; set {
		body["NodeMeta"] = meta
	}
	c.add(n, nodeItself, body, checks)
}

// addInstance adds an instance and its node, which may be newer than the list of nodes.
func (c catalog) addInstance(in *instance) {
	body := in.Node.pick("Node", "Address")
	body["SkipNodeUpdate"] = json.RawMessage("true")
	body["Service"], _ = json.Marshal(in.Service.omit()) // raw JSON can be encoded
	r := c.add(in.Node, in.Service.text("ID"), body, in.Checks)
	r.service = strings.ToLower(in.Service.text("Service"))
	c.addNode(in.Node, in.Checks)
}

func (c catalog) add(n object, id string, body object, checks []object) *registration {
	r := &registration{nodeID: n.text("ID"), nodeName: n.text("Node"), statuses: map[string]string{}}
	own := []object{}
	for _, check := range checks {
		if check.text("ServiceID") == id {
			own = append(own, check.omit("ServiceTags", "ExposedPort"))
			r.statuses[check.text("CheckID")] = check.text("Status")
		}
	}
	body["Checks"], _ = json.Marshal(own) // raw JSON can be encoded
	r.body, _ = json.Marshal(body)
	name := strings.ToLower(r.nodeName)
	if c[name] == nil {
		c[name] = node{}
	}
	c[name][id] = r
	return r
}

// readCatalog returns all nodes, and the instances that accept returns true for. accept may change
// an instance. It calls skip for each service that cannot be read because of its name.
func (s *Source) readCatalog(
	ctx context.Context, accept func(*instance) bool, skip func(name string, err error),
) (catalog, error) {
	all, err := s.readNodes(ctx)
	if err != nil && !errors.Is(err, errNotFound) {
		return nil, fmt.Errorf("listing the nodes of %s: %w", s.Name, err)
	}
	var names map[string]json.RawMessage
	if err := s.getJSON(ctx, "/v1/catalog/services", &names); err != nil {
		return nil, fmt.Errorf("listing the services of %s: %w", s.Name, err)
	}
	delete(names, serverService)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		var instances []instance
		err := s.getJSON(ctx, "/v1/health/service/"+name, &instances)
		switch {
		case refusesName(err):
			skip(name, err)
		case err != nil:
			return nil, fmt.Errorf("reading service %q from %s: %w", name, s.Name, err)
		case len(instances) == 0 && strings.ContainsRune(name, utf8.RuneError):
			skip(name, errNotUTF8)
		}
		for _, in := range instances {
			if in.Service != nil && accept(&in) {
				all.addInstance(&in)
			}
		}
	}
	return all, nil
}

// readNodes returns the nodes without their instances. After an error the catalog is empty.
func (s *Source) readNodes(ctx context.Context) (catalog, error) {
	all := catalog{}
	var nodes []object
	if err := s.getJSON(ctx, "/v1/catalog/nodes", &nodes); err != nil {
		return all, err
	}
	checks := map[string][]object{}
	err := s.get(ctx, "/v1/health/state/any", "consistent=", func(in io.Reader) error {
		clear(checks)
		return eachElement(in, func(check *object) error {
			if check.text("ServiceID") == nodeItself {
				name := check.text("Node")
				checks[name] = append(checks[name], *check)
			}
			return nil
		})
	})
	if err != nil {
		return all, err
	}
	for _, n := range nodes {
		if n.text("Address") != "" { // Konsul's shared node has none
			all.addNode(n, checks[n.text("Node")])
		}
	}
	return all, nil
}
