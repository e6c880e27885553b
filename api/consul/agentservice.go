package consul

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maintenance begins the id of the check that keeps an instance out of use; nodeMaintenance is the one of a node.
const (
	maintenance     = "_service_maintenance:"
	nodeMaintenance = "_node_maintenance"
)

// serviceRegister is PUT /v1/agent/service/register. The instance belongs to this node, which runs its checks.
func (c *call) serviceRegister() error {
	var r registration
	if err := c.decode("Service", maxRegistration, &r); err != nil {
		return err
	}
	if err := c.mayWriteService(r.serviceName()); err != nil {
		return err
	}
	err := c.edit(func(e *edit) error {
		s, err := r.record(e.nodes.byID(c.Node().NodeID()))
		if err != nil {
			return err
		}
		id := s.Id
		if s.Checks, err = r.checks(s); err != nil {
			return err
		}
		have, err := e.service(s.Node, id)
		if err != nil {
			return err
		}
		for _, check := range s.Checks {
			if err := e.freeCheckID(have, check.Id); err != nil {
				return err
			}
		}
		for _, check := range have.now.GetChecks() {
			if !c.has("replace-existing-checks") || strings.HasPrefix(check.Id, maintenance) {
				addMissingCheck(s, check)
			}
		}
		copyState(have.now.GetChecks(), s.Checks...)
		return e.setService(have, s)
	})
	return c.done(err)
}

// mayWriteService refuses a request before it does any work. Apply decides again, about everything that changes.
func (c *call) mayWriteService(name string) error {
	if name == "" {
		return refuse("Missing service name")
	}
	return c.Require(api.OnNamed(acl.Services, acl.Write, name))
}

// sees reports whether an instance exists and the token may read it. Otherwise the answer is that for an unknown id.
func (c *call) sees(s *record.Service) bool {
	return s != nil && c.Allows(api.OnNamed(acl.Services, acl.Read, s.Name))
}

// done answers a request that succeeds without a result.
func (c *call) done(err error) error {
	if err != nil {
		return err
	}
	return c.Send(http.StatusOK, mediaJSON, nil)
}

// addMissingCheck adds a check that an instance had before, unless the registration has one with its id.
func addMissingCheck(s *record.Service, check *record.Check) {
	if !slices.ContainsFunc(s.Checks, func(c *record.Check) bool { return c.Id == checkID(s, check) }) {
		s.Checks = append(s.Checks, check)
	}
}

// copyState gives checks that are registered again the state that they had.
func copyState(was []*record.Check, checks ...*record.Check) {
	for _, check := range checks {
		for _, have := range was {
			if have.Id == check.Id && have.Kind == check.Kind && have.Target == check.Target {
				check.Status, check.Output, check.CreateIndex, check.ModifyIndex = have.Status, have.Output, have.CreateIndex, have.ModifyIndex
			}
		}
	}
}

// own returns the instance of this node whose id is in the path.
func (e *edit) own(param string) (*change[record.Service], error) {
	id, err := e.c.Param(param)
	if err != nil {
		return nil, refuse("Malformed service ID: %v", err)
	}
	s, err := e.service(e.c.Node().NodeID(), id)
	if err == nil && !e.c.sees(s.now) {
		err = notFound("Unknown service ID %q. Ensure that the service ID is passed, not the service name.", id)
	}
	return s, err
}

// serviceDeregister is PUT /v1/agent/service/deregister/{service}.
func (c *call) serviceDeregister() error {
	return c.done(c.edit(func(e *edit) error {
		s, err := e.own("service")
		if err == nil {
			s.now = nil
		}
		return err
	}))
}

// maintain reads the parameters of a request about maintenance. It returns nil if maintenance is to end.
func (c *call) maintain(id, name, of string) (*record.Check, error) {
	switch c.query.Get("enable") {
	case "true", "1":
	case "false", "0":
		return nil, nil
	case "":
		return nil, refuse("Missing value for enable")
	default:
		return nil, refuse("Invalid value for enable: %q", c.query.Get("enable"))
	}
	reason := cmp.Or(c.query.Get("reason"), fmt.Sprintf("Maintenance mode is enabled for this %s, but no reason was provided. This is a default message.", of))
	return passive(id, name, command.Check_CRITICAL, checkExtra{Notes: reason, Type: "maintenance"})
}

// serviceMaintenance is PUT /v1/agent/service/maintenance/{service}.
func (c *call) serviceMaintenance() error {
	return c.done(c.edit(func(e *edit) error {
		s, err := e.own("service")
		if err != nil {
			return err
		}
		return c.maintainService(s)
	}))
}

// Maintain begins or ends the maintenance of an instance on any node, for another surface. The request has the
// parameters enable and reason.
func Maintain(r *api.Request, name, id string) error {
	c := &call{Request: r, surface: new(surface), query: r.HTTP().URL.Query()}
	if err := c.mayWriteService(name); err != nil {
		return err
	}
	return c.edit(func(e *edit) error {
		s, err := e.view.Instance(name, id)
		if err != nil {
			return err
		}
		if s == nil {
			return notFound("service %q has no instance %q any more", name, id)
		}
		return c.maintainService(e.track(s.Node, serviceID(s), s))
	})
}

func (c *call) maintainService(s *change[record.Service]) error {
	id := maintenance + s.id
	check, err := c.maintain(id, "Service Maintenance Mode", "service")
	if err != nil {
		return err
	}
	if check == nil {
		deleteCheck(s.now, id)
	} else {
		setCheck(s.now, check)
	}
	return nil
}

// nodeMaintenance is PUT /v1/agent/maintenance.
func (c *call) nodeMaintenance() error {
	return c.done(c.edit(func(e *edit) error {
		have, err := e.nodeCheck(c.Node().NodeID(), nodeMaintenance)
		if err == nil {
			have.now, err = c.maintain(nodeMaintenance, "Node Maintenance Mode", "node")
		}
		return err
	}))
}
