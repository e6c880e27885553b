package registry

import (
	"cmp"
	"errors"

	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// editFunc makes the changes of one request. It runs again after a conflict, so it must give the
// edit copies of the request's records.
type editFunc func(*registry.Edit) error

// mayEdit refuses a caller that may change nothing in the registry, before an error reveals whether
// an id exists.
func mayEdit(c *request.Caller) error {
	if c.Allows(permission.On(acl.Checks, acl.Write)) {
		return nil
	}
	return request.Check(c, permission.OnEach(acl.Write, acl.Services))
}

// permissionsOf implements registry.Permissions for a caller.
type permissionsOf struct{ c *request.Caller }

func (p permissionsOf) CanRead(service string) bool {
	return p.c.Allows(permission.OnChecksOf(service, acl.Read))
}

func (p permissionsOf) CanWrite(service string) bool { return OwnsChecks(p.c, service) }

// editError turns an error of a registry.Edit into the one for the client. It returns all other
// errors, and nil, unchanged.
func editError(c *request.Caller, err error) error {
	if invalid, ok := errors.AsType[*registry.InvalidError](err); ok {
		return apierror.BadRequest("%s", invalid)
	}
	denied, ok := errors.AsType[*registry.DeniedError](err)
	if !ok {
		return err
	}
	if denied.Subject != "" {
		c.AddSubject([]byte(denied.Subject))
	}
	// The same test fails again, now with the text that names the permission.
	if denied.Service == registry.NodesAndTheirChecks {
		return cmp.Or(request.Check(c, permission.On(acl.Checks, acl.Write)), err)
	}
	return cmp.Or(request.MayWriteService(c, denied.Service), err)
}
