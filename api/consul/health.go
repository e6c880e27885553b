package consul

import (
	"slices"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// healthNode is GET /v1/health/node/{node}: the checks of a node and of its services.
func (c *call) healthNode() error {
	l, err := c.filtered()
	if err != nil {
		return err
	}
	v, err := c.catalog(fsm.Filter{Services: true})
	if err != nil {
		return err
	}
	defer v.Close()
	n, err := c.nodeParam(v)
	if err != nil {
		return err
	}
	if n == nil {
		return l.end()
	}
	checks, err := v.checksOf(n)
	if err != nil {
		return err
	}
	if err := l.addChecks(n, nil, checks); err != nil {
		return err
	}
	instances, err := v.on(n)
	if err != nil {
		return err
	}
	for _, in := range instances {
		if err := l.addChecks(n, in.Service, in.Checks); err != nil {
			return err
		}
	}
	return l.end()
}

// addChecks adds checks of a node, or of an instance if of is not nil.
func (l *list) addChecks(n *record.Node, of *record.Service, checks []*record.Check) error {
	for _, check := range checks {
		if err := l.add(l.c.appendCheck(nil, n, of, check)); err != nil {
			return err
		}
	}
	return nil
}

// healthState is GET /v1/health/state/{state}: all checks with a status.
func (c *call) healthState() error {
	state, err := c.Param("state")
	if err != nil {
		return refuse("Malformed state: %v", err)
	}
	if state != "any" && !slices.Contains(statusNames[1:], state) {
		return refuse("Invalid state %q: must be any, passing, warning or critical", state)
	}
	l, err := c.filtered()
	if err != nil {
		return err
	}
	v, err := c.catalog(fsm.Filter{Services: true})
	if err != nil {
		return err
	}
	defer v.Close()
	wanted := c.selection()
	in := func(all []*record.Check) []*record.Check {
		return slices.DeleteFunc(slices.Clone(all), func(check *record.Check) bool { return state != "any" && statusNames[check.Status] != state })
	}
	for _, n := range nearest(v, &wanted, v.nodes.byName(), idOfNode) {
		checks, err := v.checksOf(n)
		if err != nil {
			return err
		}
		if !wanted.takesNode(n) {
			continue
		}
		if err := l.addChecks(n, nil, in(checks)); err != nil {
			return err
		}
	}
	err = v.eachInstance(func(s registry.Instance) error {
		if n := v.nodes.byID(s.Node); wanted.takesNode(n) {
			return l.addChecks(n, s.Service, in(s.Checks))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return l.end()
}

// healthChecks is GET /v1/health/checks/{name}: the checks of the instances of a service.
func (c *call) healthChecks() error {
	l, err := c.filtered()
	if err != nil {
		return err
	}
	v, all, err := c.instances()
	if err != nil {
		return err
	}
	defer v.Close()
	for _, in := range all {
		if err := l.addChecks(v.nodes.byID(in.Node), in.Service, in.Checks); err != nil {
			return err
		}
	}
	return l.end()
}

// healthService is GET /v1/health/service/{name}: the instances of a service with their nodes and all checks.
func (c *call) healthService() error {
	l, err := c.filtered()
	if err != nil {
		return err
	}
	v, all, err := c.instances()
	if err != nil {
		return err
	}
	defer v.Close()
	passing := c.has("passing") && c.query.Get("passing") != "false"
	element := []byte(nil)
	for _, in := range all {
		n := v.nodes.byID(in.Node)
		checks, err := v.checksOf(n)
		if err != nil {
			return err
		}
		if passing && (!in.Healthy || !allPassing(checks) || !allPassing(in.Checks)) {
			continue
		}
		if !in.Healthy && !slices.ContainsFunc(checks, critical) && !slices.ContainsFunc(in.Checks, critical) {
			checks = append(slices.Clip(checks), hiddenCheck)
		}
		element = c.surface.appendNode(append(element[:0], `{"Node":`...), n)
		element = c.surface.appendService(append(element, `,"Service":`...), in.Service, catalogDefaults)
		element = append(element, `,"Checks":[`...)
		for i, check := range checks {
			element = c.appendCheck(append(element, comma(i)...), n, nil, check)
		}
		for i, check := range in.Checks {
			element = c.appendCheck(append(element, comma(i+len(checks))...), n, in.Service, check)
		}
		if err := l.add(append(element, "]}"...)); err != nil {
			return err
		}
	}
	return l.end()
}

// hiddenCheck stands for a critical check of a node that the token may not read. Many clients derive the health of an
// instance from its list of checks.
var hiddenCheck = &record.Check{
	Id: "konsul:node-check", Name: "A check of the node", Kind: uint32(command.Check_PASSIVE), Status: uint32(command.Check_CRITICAL),
}

func critical(check *record.Check) bool { return check.Status == uint32(command.Check_CRITICAL) }

func allPassing(checks []*record.Check) bool {
	return !slices.ContainsFunc(checks, func(check *record.Check) bool { return check.Status != uint32(command.Check_PASSING) })
}
