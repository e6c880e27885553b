package catalog

import (
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// AgentOf returns the id of the node that the caller's node-local requests refer to. That is this
// member for a caller on its machine. For all others it is record.SharedNode, so that any member
// can serve their next request. On a host agent it is the host.
func AgentOf(c *request.Caller) string {
	if c.Backend().Host == nil && c.Origin().Remote() {
		return record.SharedNode
	}
	return c.Backend().NodeID()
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
