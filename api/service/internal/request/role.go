package request

import (
	"context"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// role has the steps of a request that differ between a server and a host agent. A server has a
// replica of the cluster's state, which includes the tokens and can be out of date. A host agent
// has only its own registry, which is always current, and asks the servers about tokens.
type role interface {
	nodeID() string
	// authorize, leader and reached implement the exported methods with these names.
	authorize(ctx context.Context, c *Caller, name []byte) error
	leader() Leader
	reached(ctx context.Context, index uint64) (bool, error)
	// supervise starts the goroutines that review long requests until ctx ends.
	supervise(ctx context.Context, l *longRequests)
}

type serverRole struct{ node Node }

func (s serverRole) nodeID() string { return s.node.NodeID() }

func (serverRole) authorize(ctx context.Context, c *Caller, name []byte) error {
	return c.authorizeOnServer(ctx, name)
}

func (s serverRole) leader() Leader {
	id, addr, known := s.node.Leader()
	return Leader{Known: known, ID: id, Address: addr, Term: s.node.Term(), LastContact: s.node.LastContact()}
}

func (s serverRole) reached(ctx context.Context, index uint64) (bool, error) {
	if index <= s.node.Published() {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	newest, err := s.node.ReadIndex(ctx)
	return err == nil && newest >= index, err
}

func (serverRole) supervise(ctx context.Context, l *longRequests) {
	go l.run(ctx)
	go l.checkContact(ctx)
}

// Agent has the methods of a host agent that the shared steps use.
type Agent interface {
	// NodeID returns the id of the host's node.
	NodeID() string
	// State returns the newest state of the host's registry.
	State() *registry.State
	// Identify returns the permissions for a secret, which may be empty. Unless current is set,
	// they may come from a cache.
	Identify(ctx context.Context, secret string, current bool) (*acl.Identity, error)
}

type agentRole struct{ agent Agent }

func (a agentRole) nodeID() string { return a.agent.NodeID() }

func (a agentRole) authorize(ctx context.Context, c *Caller, name []byte) error {
	p := c.action.Permission
	if p.IsOpen() { // the agent forwards the request, and a server checks its token
		c.who = unprivileged
		return nil
	}
	who, err := a.agent.Identify(ctx, c.origin.Secret(), false)
	if err != nil {
		return err
	}
	c.who = who
	return Require(c, p.For(name))
}

func (agentRole) leader() Leader { return Leader{} }

func (a agentRole) reached(_ context.Context, index uint64) (bool, error) {
	return index <= a.agent.State().Index(), nil
}

// supervise reviews only the memory of responses, because the agent has no replica to lose.
func (agentRole) supervise(ctx context.Context, l *longRequests) {
	go func() {
		for ctx.Err() == nil {
			l.reviewResponses()
			_ = sleep.For(ctx, reviewEvery)
		}
	}()
}

// ReplaceIdentity gives the caller a newer version of its identity, and checks the required
// permission again.
func ReplaceIdentity(c *Caller, who *acl.Identity) error {
	c.who = who
	return Check(c, c.required)
}
