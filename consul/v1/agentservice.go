package v1

import (
	"errors"
	"net/http"

	"github.com/neogan74/konsul/api"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
)

// serviceRegister is PUT /v1/agent/service/register. The instance belongs to the caller's agent.
func (c *call) serviceRegister() error {
	var r registration
	if err := c.decode("Service", registry.MaxRegistrationBody, &r); err != nil {
		return err
	}
	s, err := r.record()
	if err != nil {
		return err
	}
	s.Checks, err = r.checks(s)
	if err != nil {
		return err
	}
	replace, err := c.flag("replace-existing-checks")
	if err != nil {
		return err
	}
	return c.done(c.frontend.agent.RegisterLocal(c.Context(), c.Caller(), s, replace))
}

// done responds to a request that has no result.
func (c *call) done(err error) error {
	if err != nil {
		return err
	}
	return c.Send(http.StatusOK, api.JSON, nil)
}

// onInstance runs an operation with the id of the instance in the path, and responds.
func (c *call) onInstance(op func(id string) error) error {
	id := c.Param("service")
	err := op(id)
	if errors.Is(err, registrystate.ErrServiceNotFound) {
		return notFound("Unknown service ID %q. Ensure that the service ID is passed, not the service name.", id)
	}
	return c.done(err)
}

// serviceDeregister is PUT /v1/agent/service/deregister/{service}.
func (c *call) serviceDeregister() error {
	return c.onInstance(func(id string) error { return c.frontend.agent.DeregisterLocal(c.Context(), c.Caller(), id) })
}

// maintenance reads the parameters enable and reason.
func (c *call) maintenance() (registrystate.Maintenance, error) {
	if c.query.Get("enable") == "" {
		return registrystate.Maintenance{}, refuse("Missing value for enable")
	}
	enable, err := c.flag("enable")
	return registrystate.Maintenance{Enable: enable, Reason: c.query.Get("reason")}, err
}

// serviceMaintenance is PUT /v1/agent/service/maintenance/{service}.
func (c *call) serviceMaintenance() error {
	m, err := c.maintenance()
	if err != nil {
		return err
	}
	return c.onInstance(func(id string) error { return c.frontend.agent.MaintainLocal(c.Context(), c.Caller(), id, m) })
}

// nodeMaintenance is PUT /v1/agent/maintenance.
func (c *call) nodeMaintenance() error {
	m, err := c.maintenance()
	if err != nil {
		return err
	}
	return c.done(c.frontend.agent.MaintainNode(c.Context(), c.Caller(), m))
}
