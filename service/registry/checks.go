package registry

import (
	"context"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// The limits of a check that a node runs.
const (
	MinCheckInterval = command.MinCheckInterval
	MinCheckTimeout  = command.MinCheckTimeout
	MaxCheckTimeout  = command.MaxCheckTimeout
	// MaxCheckDetails bounds its notes and its request, in bytes.
	MaxCheckDetails = command.MaxExtraBytes
)

// ValidateCheck returns the error that the registration of a check would have.
func ValidateCheck(c *record.Check) error {
	return command.Validate(command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: "any", Check: c})
}

// ValidateInstance is ValidateCheck for an instance.
func ValidateInstance(s *record.Service) error {
	return command.Validate(command.Type_TYPE_SERVICE_SET, s)
}

// CheckRef names a check of an instance, or of a node if Service is empty.
type CheckRef struct {
	Service, Instance string
	// Node is the id of a node.
	Node string
	ID   string
}

// CheckResult is a result that a client reports. A long output is cut.
type CheckResult struct {
	Status record.Status
	Output string
}

// RegisterNodeCheck registers or replaces a check of the caller's agent, and returns the index of
// the entry. It needs checks: write.
func (r *Registry) RegisterNodeCheck(
	ctx context.Context, c *request.Caller, check *record.Check,
) (index uint64, err error) {
	if err := request.Require(c, permission.On(acl.Checks, acl.Write)); err != nil {
		return 0, err
	}
	set := &command.CheckSet{Node: r.AgentOf(c), Check: check.Definition()}
	if err := LocateChecks(c, r.backend.NodeID(), set.Node, set.Check); err != nil {
		return 0, err
	}
	res, err := request.ApplyDerived(ctx, r.backend, c, set)
	return res.GetIndex(), err
}

// DeregisterNodeCheck removes a check of any node, and returns the index of the entry. It needs
// checks: write. Error: ErrCheckNotFound.
func (r *Registry) DeregisterNodeCheck(
	ctx context.Context, c *request.Caller, node, id string,
) (index uint64, err error) {
	if err := request.Require(c, permission.On(acl.Checks, acl.Write)); err != nil {
		return 0, err
	}
	res, err := request.ApplyDerived(ctx, r.backend, c, &command.CheckDelete{Node: node, Id: id})
	return res.GetIndex(), err
}

// UpdateCheck stores the result of a TTL check or a passive check, and renews the TTL. It needs
// write access to the service, or checks: write for a check of a node. Errors: ErrCheckNotFound,
// registry.ErrServiceNotFound, registry.ErrServiceExpired.
func (r *Registry) UpdateCheck(ctx context.Context, c *request.Caller, ref CheckRef, result CheckResult) error {
	if err := request.Require(c, permission.OnChecksOf(ref.Service, acl.Write)); err != nil {
		return err
	}
	// The kind of a check never changes, so this node's own state is recent enough. A node that has
	// no state at the moment skips the test.
	if state, err := request.NewestRegistry(ctx, r.backend); err == nil {
		if check := ref.find(state); check != nil && check.Active() {
			return apierror.BadRequest("check %s has kind %s: a member runs it and sets its status; "+
				"report results only for ttl and passive checks", check.Id, check.Kind.Name())
		}
	}
	_, err := request.ApplyDerived(ctx, r.backend, c, ref.Update(result))
	return withInstance(err, ref.Service, ref.Instance)
}

// Update returns the command that stores a result of the check.
func (ref CheckRef) Update(result CheckResult) *command.CheckUpdate {
	return &command.CheckUpdate{
		Service: ref.Service, Instance: ref.Instance, Node: ref.Node, Id: ref.ID,
		Status: result.Status, Output: command.CutOutput(result.Output),
	}
}

// find returns the check; nil if there is none.
func (ref CheckRef) find(state *registry.State) *record.Check {
	if ref.Service == "" {
		return state.NodeCheck(ref.Node, ref.ID)
	}
	return registry.CheckWithID(state.Instance(ref.Service, ref.Instance).Service, ref.ID)
}

// OwnsChecks reports whether the caller may write the checks of a service, or those of nodes if
// service is empty. Only an owner may read the secrets in a check's definition.
func OwnsChecks(c *request.Caller, service string) bool {
	return c.Allows(permission.OnChecksOf(service, acl.Write))
}

// CheckOutput returns the output of a check of a service, or of a node if service is empty. The
// output of a check that a node runs is only for its owner, because the node may reach targets that
// the caller cannot.
func CheckOutput(c *request.Caller, service string, check *record.Check) string {
	if check.Active() && !OwnsChecks(c, service) {
		return ""
	}
	return check.Output
}

// ShownTarget returns the target of a check without the parts of a URL that may be secrets.
func ShownTarget(target string) string { return command.ShownTarget(target) }
