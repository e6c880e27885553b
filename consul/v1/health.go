package v1

import (
	"slices"

	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// healthNode is GET /v1/health/node/{node}: the checks of a node and of its services.
func (c *call) healthNode() error {
	name := c.Param("node")
	wanted := c.selection()
	return c.respondList(registry.Scope{Node: name}, func(v *catalogView, l *list) error {
		n := v.NodeNamed(name)
		if n == nil || !wanted.takesNode(complete(n)) {
			return nil
		}
		if err := l.addChecks(n, nil, v.checksOf(n, 0), 0); err != nil {
			return err
		}
		for in := range v.LocalInstances(n.Id) {
			if err := l.addChecks(n, in.Service, in.Checks, 0); err != nil {
				return err
			}
		}
		return nil
	})
}

// addChecks adds the checks with a status, or all for 0. They belong to a node, or to an instance
// if of is not nil.
func (l *list) addChecks(n *record.Node, of *record.Service, checks []*record.Check, status record.Status) error {
	for _, check := range checks {
		if status != 0 && check.Status != status {
			continue
		}
		l.element = l.c.appendCheck(l.element[:0], n, of, check)
		if err := l.add(l.element); err != nil {
			return err
		}
	}
	return nil
}

// healthState is GET /v1/health/state/{state}: all checks with a status.
func (c *call) healthState() error {
	state := c.Param("state")
	status, known := record.ParseStatus(state)
	if state != "any" && !known {
		return refuse("Invalid state %q: must be any, passing, warning or critical", state)
	}
	wanted := c.selection()
	return c.respondList(registry.Scope{}, func(v *catalogView, l *list) error {
		nodes := v.Nodes()
		instances := v.All()
		if status > record.Status_PASSING {
			nodes = slices.Values(slices.SortedFunc(v.FailingNodes(), byName))
			instances = v.Failing()
		}
		for n := range v.nearest(&wanted, nodes, idOfNode) {
			if !wanted.takesNode(complete(n)) {
				continue
			}
			if err := l.addChecks(n, nil, v.checksOf(n, status), status); err != nil {
				return err
			}
		}
		for in := range instances {
			if n := v.node(in.Node); wanted.takesNode(n) {
				if err := l.addChecks(n, in.Service, in.Checks, status); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// healthChecks is GET /v1/health/checks/{name}: the checks of the instances of a service.
func (c *call) healthChecks() error {
	return c.respondInstances(func(_ *catalogView, l *list, n *record.Node, in registry.Instance) error {
		return l.addChecks(n, in.Service, in.Checks, 0)
	})
}

// healthService is GET /v1/health/service/{name}: the instances of a service with their nodes and
// all checks.
func (c *call) healthService() error {
	if _, err := c.flag("passing"); err != nil {
		return err
	}
	return c.respondInstances(func(v *catalogView, l *list, n *record.Node, in registry.Instance) error {
		element := c.frontend.appendNode(append(l.element[:0], `{"Node":`...), n)
		element = c.frontend.appendService(append(element, `,"Service":`...), n, in.Service, catalogDefaults)
		l.element = c.appendChecks(element, n, in, v.inheritedChecks(n, in))
		return l.add(l.element)
	})
}

// maxInheritedJSON is the size in bytes after which an instance lists no further checks of its
// node. Each instance repeats them, so one host could otherwise make the lists of its services too
// large for their clients.
const maxInheritedJSON = 256 << 10

// appendChecks ends the object of an instance with the inherited checks and its own.
func (c *call) appendChecks(dst []byte, n *record.Node, in registry.Instance, inherited []*record.Check) []byte {
	dst = append(dst, `,"Checks":[`...)
	limit := len(dst) + maxInheritedJSON
	for i, check := range inherited {
		dst = append(dst, jsonwire.Comma(i)...)
		if len(dst) > limit {
			dst = c.appendCheck(dst, n, nil, omittedChecks(registry.Worst(inherited[i:])))
			break
		}
		dst = c.appendCheck(dst, n, nil, check)
	}
	for i, check := range in.Checks {
		dst = c.appendCheck(append(dst, jsonwire.Comma(i+len(inherited))...), n, in.Service, check)
	}
	return append(dst, "]}"...)
}
