package ui

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

func servicesPage(c *call) error {
	v, err := c.ui.svc.Registry.Open(c.Context(), c.Caller(), c.readOptions())
	if err != nil {
		return err
	}
	defer v.Close()
	all := c.outages(v, "")
	down, degraded := all.failing()
	worstFirst := seq.Concat(slices.Values(down), slices.Values(degraded), all.passing)
	found := seq.Where(worstFirst, newRegistryPage(c, v).matchesService)
	return c.page("services", "Services", data{"Services": c.paginate("skip", found, itself)})
}

func (p *registryPage) matchesService(s serviceRow) bool {
	if s.Down() && p.matches(s.Name) { // it may have no instance
		return true
	}
	for in := range p.v.Instances(s.Name) {
		if p.matchesInstance(in) {
			return true
		}
	}
	return false
}

func (p *registryPage) matchesInstance(in registrystate.Instance) bool {
	return p.filter == "" ||
		p.matches(in.Name, in.Id, endpoint(in), p.v.NodeName(in.Node)) ||
		p.matches(in.Tags...) ||
		p.matchesPairs(in.Meta)
}

func servicePage(c *call) error {
	name := c.get("name")
	res, err := c.ui.svc.Registry.Query(c.Context(), c.Caller(), registry.InstancesQuery(name, c.readOptions()))
	if err != nil {
		return err
	}
	defer res.Close()
	v := res.View
	if err := v.Exists(name); errors.Is(err, registrystate.ErrServiceNotFound) {
		return err
	}
	p := newRegistryPage(c, v)
	d := p.instances(v.NotPassing(name), v.Instances(name), v.Count(name))
	d["Service"] = c.outages(v, name).row(keys.Fold(name))
	d["Expired"] = p.expired(name)
	d["Writes"] = c.at == 0 && c.Caller().Allows(permission.OnService(name, acl.Write))
	return c.page("service", quote(name), d)
}

// instances returns the data of the template "instances". all has total instances, and notPassing
// has those of them that do not pass.
func (p *registryPage) instances(notPassing, all iter.Seq[registrystate.Instance], total int) data {
	t := countFailing(notPassing)
	t.Total = total
	found := seq.Where(failingFirst(notPassing, all, t, registrystate.Instance.Status), p.matchesInstance)
	return data{"Tally": t, "Instances": p.c.paginate("skip", found, p.describeInstance)}
}

func instancePage(c *call) error {
	name := c.get("name")
	id := c.get("id")
	res, err := c.ui.svc.Registry.Query(c.Context(), c.Caller(), registry.InstancesQuery(name, c.readOptions()))
	if err != nil {
		return err
	}
	defer res.Close()
	in := res.View.Instance(name, id)
	if in.Service == nil {
		return fmt.Errorf("%w: %q has no instance %q", registrystate.ErrServiceNotFound, name, id)
	}
	p := newRegistryPage(c, res.View)
	return c.page("instance", quote(id), data{
		"Instance": p.describeInstance(in),
		"Left":     c.left(in.Deadline),
		"Checks":   p.checks(name, slices.Values(in.Checks)),
		"Writes":   c.at == 0 && c.Caller().Allows(permission.OnNamed(acl.Services, acl.Write).For([]byte(name))),
	})
}

func rotation(c *call) error {
	m := registrystate.Maintenance{Enable: c.get("enable") == "true", Reason: c.get("reason")}
	message := "The instance is back in rotation."
	if m.Enable {
		message = "The instance is out of rotation."
	}
	err := c.ui.svc.Registry.Maintain(c.Context(), c.Caller(), c.get("name"), c.get("id"), m)
	return c.done(err, link("services/instance", "name", c.get("name"), "id", c.get("id")), message)
}

func deregister(c *call) error {
	if c.get("id") == "" { // the operation would choose one
		return apierror.BadRequest("the form names no instance: reload the page")
	}
	_, _, err := c.ui.svc.Registry.Deregister(c.Context(), c.writer(), c.get("name"), c.get("id"))
	return c.done(err, "services", "The instance is deregistered.")
}
