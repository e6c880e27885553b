package registry

import (
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// A program that was written for an agent on its own host omits its address and checks localhost.
// On the shared node both must mean the caller's host, and not the member that got the request.

// HostAddress returns the address of a remote caller's host. The error begins with problem.
func HostAddress(c *request.Caller, problem string) (string, error) {
	address, err := c.Origin().Address()
	if err != nil {
		return "", apierror.BadRequest("%s, and the address of the caller's host is unknown, because %v: "+
			"name that address, or register at /v1/agent of `konsul host-agent` on that host", problem, err)
	}
	return address, nil
}

// LocateChecks prepares the checks with a loopback target that the caller registers on a node. For
// a remote caller the target gets the address of its host. For a local caller the checks are pinned
// to member, the server that has received the request.
func LocateChecks(c *request.Caller, member, node string, checks ...*record.Check) error {
	if node != record.SharedNode || !c.Origin().Remote() {
		PinLoopback(member, node, checks...)
		return nil
	}
	for _, check := range checks {
		if !check.Active() || !check.OnLoopback() {
			continue
		}
		address, err := HostAddress(c, "a check connects to "+check.Host())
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
