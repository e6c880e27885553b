package v1

import (
	"cmp"
	"errors"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/registry"
)

// checkRegister is PUT /v1/agent/check/register: a check of the agent, or of one of its instances.
func (c *call) checkRegister() error {
	var b checkBody
	if err := c.decode("Check", registry.MaxRegistrationBody, &b); err != nil {
		return err
	}
	id := cmp.Or(b.CheckID, b.ID, b.Name)
	if id == "" {
		return refuse("Missing check name")
	}
	check, err := b.record(id)
	if err != nil {
		return err
	}
	err = c.frontend.agent.RegisterLocalCheck(c.Context(), c.Caller(), b.ServiceID, check)
	if errors.Is(err, registrystate.ErrServiceNotFound) {
		return notFound("ServiceID %q does not exist", b.ServiceID)
	}
	return c.done(err)
}

// onCheck runs an operation with the id of the check in the path, and responds.
func (c *call) onCheck(op func(id string) error) error {
	id := c.Param("check")
	err := op(id)
	switch {
	case errors.Is(err, apierror.ErrCheckNotFound):
		return notFound("Unknown check ID %q. Ensure that the check ID is passed, not the check name.", id)
	case errors.Is(err, catalog.ErrNoTTL):
		return refuse500("CheckID %q does not have associated TTL", id)
	}
	return c.done(err)
}

// checkDeregister is PUT /v1/agent/check/deregister/{check}.
func (c *call) checkDeregister() error {
	return c.onCheck(func(id string) error {
		return c.frontend.agent.DeregisterLocalCheck(c.Context(), c.Caller(), id)
	})
}

// checkStatus is PUT /v1/agent/check/pass/{check}, and the same for warn and fail.
func checkStatus(status record.Status) func(*call) error {
	return func(c *call) error { return c.updateCheck(status, c.query.Get("note")) }
}

// checkUpdate is PUT /v1/agent/check/update/{check}.
func (c *call) checkUpdate() error {
	var b struct{ Status, Output string }
	if err := c.decode("Result", registry.MaxRegistrationBody, &b); err != nil {
		return err
	}
	status, err := statusOf(b.Status)
	if err == nil && status == 0 {
		err = refuse("Missing check status")
	}
	if err != nil {
		return err
	}
	return c.updateCheck(status, b.Output)
}

func (c *call) updateCheck(status record.Status, output string) error {
	return c.onCheck(func(id string) error {
		result := registry.CheckResult{Status: status, Output: output}
		return c.frontend.agent.UpdateLocalCheck(c.Context(), c.Caller(), id, result)
	})
}
