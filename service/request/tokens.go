package request

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
)

// replicatedTokens is the Authority of a node. It decides on the node's copy of the tokens, which
// can be out of date. It gives a caller no credential, but sets access.revision.
type replicatedTokens struct{ backend *Backend }

// identified reports whether the identity comes from this node's tokens.
func (a *access) identified() bool { return a.revision != acl.Revision{} }

func (t replicatedTokens) Authorize(ctx context.Context, c *Caller, name []byte) error {
	b := t.backend
	p := c.action.Permission
	switch {
	case !b.cfg.ACL && !p.ManagesTokens(), b.isLocalSetup(c):
		c.who = Everyone
		return nil
	case p.IsOpen():
		c.who = Unprivileged
		c.ticket.SetName(t.KnownName(c))
		return nil
	}
	if err := b.confirmTokens(ctx, c); err != nil {
		return err
	}
	if err := b.node.Readable(); err != nil && !b.mayMonitor(c) {
		return err // the tokens are part of the missing state, so a refusal could be wrong
	}
	if err := Identify(ctx, b, c, c.origin.Secret()); err != nil {
		return err
	}
	return Require(c, p.For(name))
}

func (t replicatedTokens) Reauthorize(ctx context.Context, c *Caller) error {
	if c.identified() {
		if err := t.backend.confirmTokens(ctx, c); err != nil {
			return err
		}
	}
	return t.Recheck(c)
}

func (t replicatedTokens) Recheck(c *Caller) error {
	if !c.identified() { // the request needs no token
		return nil
	}
	_, err := Tokens(t.backend, c)
	return err
}

func (t replicatedTokens) KnownName(c *Caller) string {
	if !t.backend.cfg.ACL {
		return ""
	}
	who, _, err := t.backend.findIdentity(t.backend.node.StaleACL(), c, c.origin.Secret())
	if err != nil {
		return ""
	}
	return who.Name()
}

// Supervise also ends reads when the node stops being readable or loses the leader.
func (t replicatedTokens) Supervise(ctx context.Context, l *LongRequests) {
	go l.checkContact(ctx, t.backend)
	l.review(ctx, t.backend)
}

// renew checks the required permission again if tokens or policies have changed, or if the token
// or the sign-in can expire.
func (a *access) renew(tokens *acl.State, now int64) error {
	if a.revision == tokens.Revision() && a.signIn == 0 && (a.who.Token == nil || a.who.Token.Expires == 0) {
		return nil
	}
	who, err := tokens.Renew(a.who, now)
	if err != nil || (a.signIn != 0 && !who.Token.Accepts(a.signIn, time.Now())) {
		return apierror.ErrUnknownToken
	}
	a.revision, a.who = tokens.Revision(), who
	return a.required.Check(who)
}

// Identified reports whether the request depends on a token, or on the policy for requests without
// one.
func Identified(c *Caller) bool { return c.identified() }

// Tokens returns this node's tokens and policies, after it has checked the caller against them. The
// caller must be Identified.
func Tokens(b *Backend, c *Caller) (*acl.State, error) {
	tokens, _ := b.node.ACL()
	return tokens, c.renew(tokens, b.node.ClusterTime())
}

// NewestTokens returns the tokens with every acknowledged change, for an operation whose caller has
// no token yet. It releases the request's worker slot, so the operation may then wait for other
// machines.
func NewestTokens(ctx context.Context, b *Backend, c *Caller) (*acl.State, error) {
	c.ticket.ReleaseWorker()
	if err := b.askLeader(ctx, b.cfg.ReadTimeout); err != nil {
		return nil, err
	}
	tokens, _ := b.node.ACL()
	return tokens, nil
}

// DNSIdentity returns the identity of a server's DNS clients, which cannot send a token.
func DNSIdentity(b *Backend) *acl.Identity {
	if !b.cfg.ACL {
		return Everyone
	}
	tokens, _ := b.node.ACL()
	return tokens.ForDNS()
}

// isLocalSetup reports whether the request manages a node that is in no cluster, and comes from the
// node's machine. Such a node has no tokens yet: they come with the cluster's state.
func (b *Backend) isLocalSetup(c *Caller) bool {
	manages := c.action.Permission.AboutProcesses() || (c.action.Local && !c.action.Writes)
	return manages && b.node.Term() == 0 && c.origin.FromThisMachine()
}

// mayMonitor reports whether the request reads this node's status, health, metrics or list of
// backups, or needs Diagnosis, and this node's own tokens allow that. These responses show why a
// node serves no data.
func (b *Backend) mayMonitor(c *Caller) bool {
	p := &c.action.Permission
	own := p.AboutProcesses() || c.action.Local
	diagnoses := p.AboutProcesses() && c.action.Local
	monitors := (own && p.Level() == acl.Read) || diagnoses
	return monitors && Authenticate(b, c, c.origin.Secret()) == nil && p.MetBy(c.who)
}

// Identify finds the token with a secret. A token that this node does not have may be new, so the
// node catches up with the leader before it refuses the secret.
func Identify(ctx context.Context, b *Backend, c *Caller, secret string) error {
	if Authenticate(b, c, secret) == nil {
		return nil
	}
	if err := b.askLeader(ctx, askTimeout); err != nil {
		return err
	}
	return Authenticate(b, c, secret)
}

// Authenticate finds the token in this node's state. Without a secret it uses the request's
// sign-in.
func Authenticate(b *Backend, c *Caller, secret string) (err error) {
	tokens, _ := b.node.ACL()
	c.revision = tokens.Revision()
	c.who, c.signIn, err = b.findIdentity(tokens, c, secret)
	if err != nil {
		return apierror.ErrUnknownToken
	}
	return nil
}

const (
	// maxStateAge bounds the age of the state that authorizes requests and serves waiting reads.
	maxStateAge = 10 * time.Second
	// askTimeout bounds the wait for the leader if a request can continue without its response.
	askTimeout = 500 * time.Millisecond
)

// confirmTokens makes sure that this node's tokens and policies are not older than maxStateAge.
// Without a leader only the requests of readsOwnState are served.
//
// A change of the cluster or of this node's files is not a command, so the log cannot refuse it.
// Neither can it refuse a write after a sign-out, which does not change the version of the token.
// For such a request the node asks the leader however recent its tokens are. Work on the node's
// files continues if no leader responds.
func (b *Backend) confirmTokens(ctx context.Context, c *Caller) error {
	a := c.action
	mustAsk := a.Writes && (a.Local || a.Permission.AboutProcesses() || c.origin.SignIn() != "")
	if !mustAsk && b.stateAge() < maxStateAge {
		return nil
	}
	if !c.readsOwnState() {
		return b.askLeader(ctx, b.cfg.ReadTimeout)
	}
	if _, _, known := b.node.Leader(); known {
		_ = b.askLeader(ctx, askTimeout) // without a response, this node's own state decides
	}
	return nil
}

// RequireToken is Require for a permission that needs a token even while tokens are off. It
// identifies the caller if the route has not.
func RequireToken(ctx context.Context, b *Backend, c *Caller, p permission.Permission) error {
	if !c.identified() {
		if err := b.confirmTokens(ctx, c); err != nil {
			return err
		}
		if err := Identify(ctx, b, c, c.origin.Secret()); err != nil {
			return err
		}
	}
	return Require(c, p)
}

// RequireCurrentToken is for a request to a local route that must not rely on old tokens.
func RequireCurrentToken(ctx context.Context, b *Backend, c *Caller) error {
	if c.identified() && b.stateAge() >= maxStateAge {
		if err := b.askLeader(ctx, b.cfg.ReadTimeout); err != nil {
			return err
		}
	}
	return Recheck(c)
}

// readsOwnState reports whether the request is a stale read, or concerns only this node's status or
// files.
func (c *Caller) readsOwnState() bool {
	a := c.action
	if a.Local {
		return true
	}
	return a.Permission.Level() <= acl.Read && !a.Writes && (a.Permission.AboutProcesses() || c.origin.Stale())
}

// stateAge returns for how long the leader has not confirmed this node's state.
func (b *Backend) stateAge() time.Duration {
	if age, ok := b.confirmed.Since(); ok {
		return age
	}
	return maxStateAge
}

// askLeader waits until this node has every write that was acknowledged before the call.
func (b *Backend) askLeader(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	begin := time.Now()
	v, _, err := b.node.View(ctx, raftstore.ReadOptions{})
	if errors.Is(err, raftstore.ErrRemoved) {
		return err // with ErrNoLeader, clients would wait for an election
	}
	if err != nil {
		if !errors.Is(err, raftstore.ErrNoLeader) {
			err = fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
		}
		return fmt.Errorf("this node's state may be out of date: %w", err)
	}
	v.Close()
	b.confirmed.Set(begin)
	return nil
}
