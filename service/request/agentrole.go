package request

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Agent has the methods of a host agent that the shared steps use.
type Agent interface {
	// NodeID returns the id of the host's node.
	NodeID() string
	// State returns the newest state of the host's registry.
	State() *registry.State
	// Identify returns the permissions for a secret, which may be empty. It asks a server unless it
	// has done so within maxAge. If no server responds before ctx ends, it returns the cached ones.
	Identify(ctx context.Context, secret string, maxAge time.Duration) (*acl.Identity, error)
	// KnownName returns the name of the token that Identify has last found for a secret; "" =
	// none.
	KnownName(secret string) string
	// HasDefaultToken reports whether the empty secret stands for a token.
	HasDefaultToken() bool
}

// IdentityAge is how long a host agent uses the rules of a token for new reads.
const IdentityAge = 30 * time.Second

type agentRole struct{ agent Agent }

// credential is the secret of a request on a host agent. The request keeps it, so that the agent
// can ask the servers whether the token is still valid.
type credential struct {
	agent  Agent
	secret string
}

// identify waits only briefly, so that a server that hangs does not hold up the request.
func (c credential) identify(ctx context.Context, maxAge time.Duration) (*acl.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return c.agent.Identify(ctx, c.secret, maxAge)
}

func (a agentRole) nodeID() string { return a.agent.NodeID() }

func (agentRole) clusterID() string { return "" }

func (a agentRole) authorize(ctx context.Context, c *Caller, name []byte) error {
	p := c.action.Permission
	given := &credential{a.agent, c.origin.Secret()}
	if p.IsOpen() {
		a.identifyForwarded(ctx, c, given)
		return nil
	}
	who, err := a.agent.Identify(ctx, given.secret, IdentityAge)
	if err != nil {
		return err
	}
	c.who, c.credential = who, given
	c.source.allowed = who.Permissions
	return Require(c, p.For(name))
}

// identifyForwarded finds the token for whose share a forwarded request counts. It refuses nothing,
// because a server checks the token.
func (a agentRole) identifyForwarded(ctx context.Context, c *Caller, given *credential) {
	c.who = unprivileged
	c.required = c.action.Permission
	if given.secret == "" && !a.agent.HasDefaultToken() {
		return
	}
	who, err := given.identify(ctx, IdentityAge)
	if err == nil && who.Token != nil {
		c.who, c.credential = who, given
	}
}

func (a agentRole) knownName(c *Caller) string { return a.agent.KnownName(c.origin.Secret()) }

func (agentRole) leader() Leader { return Leader{} }

func (a agentRole) reached(_ context.Context, index uint64) (bool, error) {
	return index <= a.agent.State().Index(), nil
}

// supervise polls the servers for the tokens of long requests, because the agent has no replica
// that would tell it about a change.
func (agentRole) supervise(ctx context.Context, l *longRequests) {
	go func() {
		for sleep.For(ctx, reviewEvery) == nil {
			var wg sync.WaitGroup
			for given, requests := range l.byCredential() {
				wg.Go(func() { l.reviewCredential(ctx, given, requests) })
			}
			wg.Wait()
			l.reviewResponses()
		}
	}()
}

// byCredential returns the requests whose tokens an agent must review. It omits a forwarded watch
// whose client reads its events, because the server ends that one. Otherwise every host with an
// idle watch would poll the servers.
func (l *longRequests) byCredential() map[credential][]*longRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[credential][]*longRequest{}
	for r := range l.open {
		endsAtServer := r.response != nil && r.response.remoteWatch && r.response.client.Silent() == 0
		if r.credential != nil && !endsAtServer {
			all[*r.credential] = append(all[*r.credential], r)
		}
	}
	return all
}

func (l *longRequests) reviewCredential(ctx context.Context, given credential, requests []*longRequest) {
	who, err := given.identify(ctx, reviewEvery/2)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range requests {
		refusal := err
		if err == nil {
			r.who = who
			refusal = r.required.Check(who)
		}
		if _, open := l.open[r]; open && refusal != nil {
			r.end(refusal)
		}
	}
}

// recheckOnAgent gives a request the newest rules that the agent has for its token.
func (c *Caller) recheckOnAgent() error {
	if c.action.Permission.IsOpen() {
		return nil
	}
	who, err := c.credential.identify(context.Background(), IdentityAge)
	if err != nil {
		return err
	}
	return ReplaceIdentity(c, who)
}

// ReplaceIdentity gives the caller of a host agent a newer version of its identity, and checks the
// required permission again.
func ReplaceIdentity(c *Caller, who *acl.Identity) error {
	c.who = who
	c.source.allowed = who.Permissions
	return Check(c, c.required)
}

// RelayWatch declares that the response is a forwarded watch, which its server ends when the token
// does.
func (c *Caller) RelayWatch() { c.source.remoteWatch = true }
