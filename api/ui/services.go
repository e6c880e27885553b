package ui

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

type service struct {
	Name               string
	Instances, Healthy int
	matches            bool
}

func servicesPage(c *call) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	defer v.Close()
	byName, q := map[string]service{}, strings.ToLower(c.get("q"))
	err = v.Services(func(in registry.Instance) error {
		s := byName[in.Name]
		s.Name, s.Instances, s.matches = in.Name, s.Instances+1, s.matches || q == "" || matches(in, q)
		if in.Healthy {
			s.Healthy++
		}
		byName[in.Name] = s
		return nil
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(byName, func(_ string, s service) bool { return !s.matches })
	d := data{}
	d["Services"] = paginate(c, slices.SortedFunc(maps.Values(byName), unhealthyFirst), d)
	return c.page("services", "Services", d)
}

func unhealthyFirst(a, b service) int {
	return cmp.Or(cmp.Compare(b.Instances-b.Healthy, a.Instances-a.Healthy), cmp.Compare(a.Name, b.Name))
}

func matches(in registry.Instance, q string) bool {
	words := append([]string{in.Name, in.Id, in.Address}, in.Tags...)
	for _, p := range in.Meta {
		words = append(words, p.Key+"="+p.Value)
	}
	return strings.Contains(strings.ToLower(strings.Join(words, "\n")), q)
}

func servicePage(c *call) error {
	name := c.get("name")
	var s struct{ Instances []client.Instance }
	if err := c.read(&s, "/services/"+url.PathEscape(name)); err != nil {
		return err
	}
	v, err := c.view()
	if err != nil {
		return err
	}
	v.Close() // AppliedAt reads no data
	d := data{"Name": name, "Time": v.AppliedAt, "Out": outOfRotation, "Writes": c.at == 0 && c.Allows(api.OnNamed(acl.Services, acl.Write, name))}
	d["Instances"] = paginate(c, s.Instances, d)
	return c.page("service", quote(name), d)
}

func outOfRotation(in client.Instance) bool {
	return slices.ContainsFunc(in.Checks, func(c client.Check) bool { return strings.HasPrefix(c.ID, "_service_maintenance:") })
}

func rotation(c *call) error {
	message := "The instance is back in rotation."
	if c.get("enable") == "true" {
		message = "The instance is out of rotation."
	}
	return c.done(c.ui.maintain(c.Request, c.get("name"), c.get("id")), link("/ui/services/service", "name", c.get("name")), message)
}

func deregister(c *call) error {
	if c.get("id") == "" { // the API would deregister all instances
		return refuse("the form names no instance: reload the page")
	}
	err := c.write(http.MethodDelete, link("/services/"+url.PathEscape(c.get("name")), "id", c.get("id")), nil)
	return c.done(err, "/ui/services", "The instance is deregistered.")
}
