package service

import (
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Agent returns the id of the node that the caller's node-local requests refer to. That is this
// member for a caller on its machine. For all others it is record.SharedNode, so that any member
// can serve their next request. On a host agent it is the host.
func (c *Caller) Agent() string {
	if c.s.host == nil && c.origin.Remote() {
		return record.SharedNode
	}
	return c.s.NodeID()
}

// Host returns the UUID of the host whose agent has forwarded the request; "" = none.
func (c *Caller) Host() string { return c.origin.Host() }

// pinLoopback gives this member the checks of the shared node that have a loopback target. On
// another member such a check would probe another program.
func (s *Service) pinLoopback(node string, checks ...*record.Check) {
	for _, check := range checks {
		if node == record.SharedNode && check.OnLoopback() {
			check.Member = s.NodeID()
		}
	}
}
