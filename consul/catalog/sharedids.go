package catalog

import (
	"context"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// All remote callers share the ids of one node. A second host with an id sends the same request as
// an instance that has moved, so only the old instance can show the difference. See
// consul/DESIGN.md.

// Probe runs active checks once, and reports whether all of them succeed within a short time.
type Probe func(ctx context.Context, checks []*record.Check) bool

// changesHost reports whether s gives the id of old another address on the shared node.
func changesHost(old, s *record.Service) bool {
	return s.Node == record.SharedNode && old != nil && old.Address != s.Address
}

// checksOfOtherHost returns the checks of old that can show that it runs beside s, which the caller
// registers at the member self. It omits those to which s or the caller itself may respond.
func checksOfOtherHost(c *request.Caller, self string, old, s *record.Service) (evidence []*record.Check) {
	if !changesHost(old, s) {
		return nil
	}
	caller, _ := c.Origin().Address() // empty behind a proxy
	for _, check := range old.Checks {
		runsHere := check.Active() && (check.Member == "" || keys.SameName(check.Member, self))
		if !runsHere || check.Host() == caller || check.Host() == s.Address {
			continue
		}
		if !slices.ContainsFunc(s.Checks, func(own *record.Check) bool { return own.Target == check.Target }) {
			evidence = append(evidence, check)
		}
	}
	return evidence
}

// refuseIfRunning returns an error if these checks of old succeed now. Their stored status proves
// nothing: it still passes just after a crash, and is still critical just after a start.
func (a *Agent) refuseIfRunning(ctx context.Context, old *record.Service, evidence []*record.Check) error {
	if len(evidence) == 0 || a.Probe == nil || !a.Probe(ctx, evidence) {
		return nil
	}
	return apierror.BadRequest("the instance at %s has the id %q and passes its checks: "+
		"give each instance its own ID, deregister that one first, or run `konsul host-agent` on each host",
		old.Address, registrystate.ServiceID(old))
}

// logMove warns after a replacement that refuseIfRunning had no evidence against.
func (a *Agent) logMove(old, s *record.Service) {
	if changesHost(old, s) {
		a.log.Warn("a remote registration replaced an instance with another address; "+
			"if both hosts use this id, give each its own or run `konsul host-agent` on them",
			"service", s.Name, "id", registrystate.ServiceID(s), "old_address", old.Address, "address", s.Address)
	}
}
