package request

import (
	"context"
	"time"
)

// role has the steps of a request that differ between a server and a host agent. A server has a
// replica of the cluster's state, which includes the tokens and can be out of date. A host agent
// has only its own registry, which is always current, and asks the servers about tokens.
type role interface {
	nodeID() string
	clusterID() string
	// authorize, leader and reached implement the exported methods with these names.
	authorize(ctx context.Context, c *Caller, name []byte) error
	leader() Leader
	reached(ctx context.Context, index uint64) (bool, error)
	// knownName implements Caller.knownName. It asks no other machine.
	knownName(c *Caller) string
	// supervise starts the goroutines that review long requests until ctx ends.
	supervise(ctx context.Context, l *longRequests)
}

type serverRole struct{ node Node }

func (s serverRole) nodeID() string { return s.node.NodeID() }

func (s serverRole) clusterID() string { return s.node.ClusterID() }

func (serverRole) authorize(ctx context.Context, c *Caller, name []byte) error {
	return c.authorizeOnServer(ctx, name)
}

func (s serverRole) knownName(c *Caller) string {
	if !c.backend.cfg.ACL {
		return ""
	}
	secret := c.origin.Secret()
	if secret == "" {
		return ""
	}
	tokens, _ := s.node.ACL()
	who, err := tokens.Authenticate(secret, s.node.ClusterTime())
	if err != nil {
		return ""
	}
	return who.Name()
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
