package registry

import (
	"context"
	"iter"

	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// Impaired returns the services with an instance that has expired or does not pass, by their names
// in lower case. If service is not empty, it returns at most that one.
func (v *View) Impaired(service string) map[string]*registry.Health {
	all := v.state.Impaired(service, v.NotPassing(service))
	for name, h := range all {
		if !v.shows(name) {
			delete(all, name)
			continue
		}
		if h.Instances == 0 || !v.reader.Identity().HidesNodes() {
			continue
		}
		h.Instances = v.Count(name)
		if h.Instances == 0 { // it would seem to be down
			delete(all, name)
		}
	}
	return all
}

// Expired returns the expired instances of a service, see registry.State.Expired. Their nodes are
// unknown, so a token that is limited to some nodes gets none.
func (v *View) Expired(name string) iter.Seq2[string, int64] {
	if !v.shows(name) || v.reader.Identity().HidesNodes() {
		return func(func(string, int64) bool) {}
	}
	return v.state.Expired(name)
}

// Dismiss deregisters a service whose instances have all expired, so that it is no longer reported
// as down. It never removes an instance that has returned in the meantime. It needs write access to
// the service. Errors: registry.ErrServiceNotFound; bad_request, if the service has an instance.
func (r *Registry) Dismiss(ctx context.Context, c *request.Caller, name string) error {
	_, _, err := r.deregisterAtMost(ctx, c, name, 0,
		apierror.BadRequest("service %q has an instance again, so there is nothing to dismiss", name))
	return err
}
