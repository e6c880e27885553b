package registry

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// A program that was written for an agent on its own host omits its address and checks localhost.
// On the shared node both must mean the caller's host, and not the member that got the request.

// locateInstance returns a copy of an instance for a node, with its final address and the final
// targets of its checks. Every stored instance has an address. The shared node has none to pass on,
// so an instance without one gets that of the caller's host.
func locateInstance(c *request.Caller, state *registry.State, n *record.Node, instance *record.Service) (*record.Service, error) {
	s := proto.CloneOf(instance)
	s.Node = n.Id
	switch {
	case s.Address != "":
	case n.Id != record.SharedNode:
		registry.Place(s, n)
	case c.Origin().Remote():
		address, err := hostAddress(c, "the instance has no address")
		if err != nil {
			return nil, err
		}
		s.Address = address
	default:
		s.Address = state.Node(c.Backend().NodeID()).Address
	}
	return s, locateChecks(c, n.Id, s.Checks...)
}

// hostAddress returns the address of a remote caller's host. The error begins with problem.
func hostAddress(c *request.Caller, problem string) (string, error) {
	address, err := c.Origin().Address()
	if err != nil {
		return "", apierror.BadRequest("%s, and the address of the caller's host is unknown, because %v: "+
			"name that address, or register at /v1/agent of `konsul host-agent` on that host", problem, err)
	}
	return address, nil
}

// locateChecks prepares the checks with a loopback target that the caller registers on a node. For
// a remote caller the target gets the address of its host. For a local one this member runs them.
func locateChecks(c *request.Caller, node string, checks ...*record.Check) error {
	if node != record.SharedNode || !c.Origin().Remote() {
		PinLoopback(c.Backend().NodeID(), node, checks...)
		return nil
	}
	for _, check := range checks {
		if !check.Active() || !check.OnLoopback() {
			continue
		}
		address, err := hostAddress(c, "a check connects to "+check.Host())
		if err != nil {
			return err
		}
		check.SetHost(address)
		check.Notes = strings.TrimSpace(check.Notes + " " + record.LoopbackReplaced)
	}
	return nil
}

// PinLoopback gives a member the checks of the shared node that have a loopback target. On
// another member such a check would probe another program.
func PinLoopback(member, node string, checks ...*record.Check) {
	for _, check := range checks {
		if node == record.SharedNode && check.OnLoopback() {
			check.Member = member
		}
	}
}

// isCallersHost reports whether host is the address of a remote caller's host.
func isCallersHost(c *request.Caller, host string) bool {
	address, err := c.Origin().Address()
	return err == nil && address == host
}

// logMove warns if a registration on the shared node has changed the address of an instance.
// A refusal would be wrong: a second host with the id looks the same as an instance that has moved.
func (r *Registry) logMove(old, s *record.Service) {
	if s.Node == record.SharedNode && old != nil && old.Address != s.Address {
		r.backend.Config().Logger.Warn("a remote registration replaced an instance with another address; if both hosts use this id, give each its own or run `konsul host-agent` on them",
			"service", s.Name, "id", registry.ServiceID(s), "old_address", old.Address, "address", s.Address)
	}
}
