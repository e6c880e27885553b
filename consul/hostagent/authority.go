package hostagent

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/request"
)

const (
	// identityAge is how long the agent uses the rules of a token for new reads.
	identityAge = 30 * time.Second
	// briefLookup bounds the wait for a server if the request can continue without its response.
	briefLookup = 500 * time.Millisecond
)

// authority implements request.Authority. The agent has no copy of the tokens, so it asks the
// servers. Its only routes that need no token are those that it forwards or refuses.
type authority struct{ agent *Agent }

// credential lets the agent ask whether the token of a long request is still valid.
type credential struct {
	secret string
	// watch is set for a forwarded watch, which its server ends when the token does.
	watch bool
}

func (a authority) Authorize(ctx context.Context, c *request.Caller, name []byte) error {
	p := c.Permission()
	secret := c.Origin().Secret()
	if p.IsOpen() {
		a.identifyForwarded(ctx, c, secret)
		return request.Require(c, p)
	}
	who, err := a.agent.Identify(ctx, secret, identityAge)
	if err != nil {
		return err
	}
	request.SetIdentity(c, who, credential{secret: secret})
	request.RespondWithPermissions(c)
	return request.Require(c, p.For(name))
}

// identifyForwarded finds the token for whose share a forwarded request counts. It refuses nothing,
// because a server checks the token.
func (a authority) identifyForwarded(ctx context.Context, c *request.Caller, secret string) {
	request.SetIdentity(c, request.Unprivileged, nil)
	if secret == "" && a.agent.tokens.Load().Default == "" {
		return
	}
	who, err := a.identifyBriefly(ctx, secret, identityAge)
	if err == nil && who.Token != nil {
		request.SetIdentity(c, who, credential{secret: secret})
	}
}

// identifyBriefly is Agent.Identify for a request that a server which hangs must not hold up.
func (a authority) identifyBriefly(ctx context.Context, secret string, maxAge time.Duration) (*acl.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, briefLookup)
	defer cancel()
	return a.agent.Identify(ctx, secret, maxAge)
}

func (a authority) Reauthorize(_ context.Context, c *request.Caller) error { return a.Recheck(c) }

// Recheck gives a request the newest rules that the agent has for its token.
func (a authority) Recheck(c *request.Caller) error {
	if p := c.Permission(); p.IsOpen() {
		return nil
	}
	who, err := a.identifyBriefly(context.Background(), c.Origin().Secret(), identityAge)
	if err != nil {
		return err
	}
	return request.ReplaceIdentity(c, who)
}

// confirmToken is Recheck for a write. On a server the log refuses the write of a token that has
// changed. The agent has no log, so it bypasses its cache of tokens instead.
func (a *Agent) confirmToken(ctx context.Context, c *request.Caller) error {
	who, err := a.Identify(ctx, c.Origin().Secret(), 0)
	if err != nil {
		return err
	}
	return request.ReplaceIdentity(c, who)
}

func (a authority) KnownName(c *request.Caller) string { return a.agent.KnownName(c.Origin().Secret()) }

// Supervise polls the servers, because the agent has no replica that would tell it about a change.
func (a authority) Supervise(ctx context.Context, l *request.LongRequests) {
	for sleep.For(ctx, request.ReviewEvery) == nil {
		var wg sync.WaitGroup
		for secret, requests := range bySecret(l) {
			wg.Go(func() {
				who, err := a.identifyBriefly(ctx, secret, request.ReviewEvery/2)
				for _, r := range requests {
					l.Renew(r, who, err)
				}
			})
		}
		wg.Wait()
		l.ReviewResponses()
	}
}

// bySecret returns the requests whose tokens the agent must review. It omits a forwarded watch
// whose client reads its events, because the server ends that one. Otherwise every host with an
// idle watch would poll the servers.
func bySecret(l *request.LongRequests) map[string][]*request.LongRequest {
	all := map[string][]*request.LongRequest{}
	for r, kept := range l.All {
		given, hasToken := kept.(credential)
		endsAtServer := given.watch && r.Flowing()
		if hasToken && !endsAtServer {
			all[given.secret] = append(all[given.secret], r)
		}
	}
	return all
}

// noteWatch implements forward.Config.OnWatch.
func noteWatch(c *request.Caller) {
	if c.Token() != nil {
		request.SetIdentity(c, c.Identity(), credential{secret: c.Origin().Secret(), watch: true})
	}
}
