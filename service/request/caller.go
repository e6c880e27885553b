package request

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
)

// Action describes a route.
type Action struct {
	// Permission is checked before the handler runs.
	Permission permission.Permission
	// Writes is set if the route changes something. The audit log has each such request.
	Writes bool
	// Downloads is set if the route sends a backup or an export. The audit log treats it as a
	// write.
	Downloads bool
	// Local is set if the route works on this node's files, so that it needs no leader.
	Local bool
}

// Origin has the facts about the client of a request. It computes each only when it is needed.
type Origin interface {
	// Secret returns the secret of the request's token; "" = none.
	Secret() string
	// Stale reports whether the request accepts this node's state, however old it is.
	Stale() bool
	// FromThisMachine reports whether the client runs on the node's machine.
	FromThisMachine() bool
	// Remote reports whether the client counts as running on another machine, which decides on the
	// node of its registrations (registry.Registry.AgentOf).
	// Unlike FromThisMachine it takes all addresses of the machine as local.
	Remote() bool
	// Address returns the IP address of a remote client's host. The error says why it is unknown.
	Address() (string, error)
	// Host returns the UUID of the host whose agent has forwarded the request; "" = none. Any
	// client can claim one, so it only supplies defaults.
	Host() string
	// Hash returns the SHA-256 of the request's method, target and body.
	Hash() []byte
	// Client identifies the client's address or network, for its share of the idempotency results.
	Client() string
}

// Caller is one request: who sends it, and what the audit log and the response must say about it.
// Every operation takes one. It is not safe for concurrent use.
type Caller struct {
	// RequestID goes to the leader with a write, and into logs.
	RequestID string
	// IdempotencyKey, if not empty, makes a repeated write return its first result.
	IdempotencyKey string

	backend *Backend
	action  *Action
	origin  Origin
	ticket  *admission.Ticket
	access

	position   Position
	positioned bool
	now        int64 // see Now
	nowKnown   bool

	timing raftstore.Timing

	source source // see Sending
	// waitsForChange is set by BeginWait.
	waitsForChange bool

	subjects  subjects
	unaudited bool
	// mustAudit is set if MayAudit has succeeded. The lines of all other requests are optional.
	mustAudit bool
}

// Init prepares a zero Caller for a request. Until Authorize has succeeded, an operation with c
// panics.
func (c *Caller) Init(b *Backend, a *Action, o Origin, t *admission.Ticket) {
	c.backend = b
	c.action = a
	c.origin = o
	c.ticket = t
}

// Inherit makes c the caller of one operation in the request of parent. It has the identity of
// parent, and its own idempotency key, position and line of the audit log. Such callers may propose
// concurrently while the request is admitted and has no turn, because they then only read its
// ticket.
func (c *Caller) Inherit(parent *Caller, a *Action) {
	*c = Caller{} // it may have served the previous operation
	c.Init(parent.backend, a, parent.origin, parent.ticket)
	c.RequestID = parent.RequestID
	c.access = parent.access
}

// AdoptIfLater gives c the position and the timing of other, if other has written at a later index.
func AdoptIfLater(c, other *Caller) {
	if other.position.Index > c.position.Index {
		SetPosition(c, other.position)
		c.timing = other.timing
	}
}

// TimingFields returns the fields of a log line that say where the time of the request went.
func (c *Caller) TimingFields(took time.Duration) []any { return c.timing.Fields(took) }

// Position says which state a request has read or written.
type Position struct {
	Index  uint64
	Leader string // "" = none is known
	// Stale is set for a stale read. Staleness is its upper bound; negative = unknown.
	Stale     bool
	Staleness time.Duration
	// Permissions is the digest of the permissions that filter a list of keys or a watch; see
	// ReportPermissions.
	Permissions string
}

// Position returns the position of the last read or write; ok is false if there was none.
func (c *Caller) Position() (p Position, ok bool) { return c.position, c.positioned }

// SetPosition records the state that the request has read or written, for its response.
func SetPosition(c *Caller, p Position) { c.position, c.positioned = p, true }

// ReportPermissions adds the caller's permissions to its position. A client that combines several
// filtered responses compares them, because a change of permissions adds and hides keys without a
// write.
func ReportPermissions(c *Caller) {
	if c.backend.cfg.ACL {
		c.position.Permissions = c.who.Digest()
	}
}

// Now returns the cluster time, in nanoseconds, from which the rest of a TTL is computed: the time
// of the last view of the past, or else the present.
func (c *Caller) Now() int64 {
	if c.nowKnown {
		return c.now
	}
	return c.backend.node.ClusterTime()
}

// Origin returns the facts about the client.
func (c *Caller) Origin() Origin { return c.origin }

// Ticket returns the ticket through which the request takes memory and turns.
func (c *Caller) Ticket() *admission.Ticket { return c.ticket }

// Owner returns for whom the request counts in shared pools.
func (c *Caller) Owner() fair.Owner { return c.ticket.Owner() }

// Backend returns the backend that serves the request.
func (c *Caller) Backend() *Backend { return c.backend }

// Identity returns the caller's token and permissions, which must not be changed. The result is
// replaced when a request that has waited checks its token again.
func (c *Caller) Identity() *acl.Identity { return c.who }

// Tokens returns the tokens and policies from which the caller's identity comes; nil if the request
// needs no token.
func Tokens(c *Caller) *acl.State { return c.tokens }

// NewestTokens returns the tokens with every acknowledged change, for an operation whose caller has
// no token yet. It ends the request's turn, so the operation may then wait for other machines.
func NewestTokens(ctx context.Context, c *Caller) (*acl.State, error) {
	c.ticket.EndTurn()
	if err := c.backend.askLeader(ctx, c.backend.cfg.ReadTimeout); err != nil {
		return nil, err
	}
	tokens, _ := c.backend.node.ACL()
	return tokens, nil
}

// Token returns the caller's token; nil if it has none, or is not authorized yet.
func (c *Caller) Token() *acl.Token {
	if c.who == nil {
		return nil
	}
	return c.who.Token
}

// Name returns the name of the caller's token; "" if Token returns nil.
func (c *Caller) Name() string {
	if t := c.Token(); t != nil {
		return t.Name
	}
	return ""
}

// Allows reports whether the caller has a permission. Surfaces use it only to shape a response.
func (c *Caller) Allows(p permission.Permission) bool { return p.MetBy(c.who) }

// LacksPermission reports whether Authorize has failed only because of the route's permission: the
// request has a valid token, or none.
func (c *Caller) LacksPermission() bool { return c.required.Stated() && !c.Allows(c.required) }

// access is the identity of a request and the permission that it relies on.
type access struct {
	tokens *acl.State // the state that who comes from; nil if the request needs no token
	who    *acl.Identity
	// credential takes the place of tokens on a host agent.
	credential *credential
	// required must hold for as long as the request takes.
	required permission.Permission
}

var (
	// Everyone is the identity of each request while tokens are off. It has all permissions.
	Everyone = acl.Unrestricted("tokens are off")
	// unprivileged is the identity of a request that needs no token. It has no permission.
	unprivileged = &acl.Identity{Permissions: new(acl.Permissions)}
)

// DNSIdentity returns the identity of a server's DNS clients, which cannot send a token.
func DNSIdentity(b *Backend) *acl.Identity {
	if !b.cfg.ACL {
		return Everyone
	}
	tokens, _ := b.node.ACL()
	return tokens.ForDNS()
}

// Require is Check for a permission that must hold until the request ends.
func Require(c *Caller, p permission.Permission) error {
	c.required = p
	return Check(c, p)
}

// Check returns an error if the token does not have a permission now.
func Check(c *Caller, p permission.Permission) error { return p.Check(c.who) }

// renew checks the required permission again if tokens or policies have changed, or if the token
// can expire.
func (a *access) renew(tokens *acl.State, now int64) error {
	if a.tokens == tokens && (a.who.Token == nil || a.who.Token.Expires == 0) {
		return nil
	}
	who, err := tokens.Renew(a.who, now)
	if err != nil {
		return apierror.ErrUnknownToken
	}
	a.tokens, a.who = tokens, who
	return a.required.Check(who)
}

// Authorize identifies the caller and checks the permission of the route. name is the key or the
// service in the path, for a permission of OnNamed.
func (c *Caller) Authorize(ctx context.Context, name []byte) error {
	c.ticket.Examine(c.knownName)
	err := c.backend.role.authorize(ctx, c, name)
	if token := c.Token(); token != nil {
		c.ticket.SetName(token.Name)
	}
	return err
}

func (c *Caller) authorizeOnServer(ctx context.Context, name []byte) error {
	p := c.action.Permission
	switch {
	case !c.backend.cfg.ACL && !p.ManagesTokens(), c.isLocalSetup():
		c.who = Everyone
		return nil
	case p.IsOpen():
		c.who = unprivileged
		c.ticket.SetName(c.knownName())
		return nil
	}
	if err := c.confirmTokens(ctx); err != nil {
		return err
	}
	if err := c.backend.node.Readable(); err != nil && !c.mayMonitor() {
		return err // the tokens are part of the missing state, so a refusal could be wrong
	}
	if err := Identify(ctx, c, c.origin.Secret()); err != nil {
		return err
	}
	return Require(c, p.For(name))
}

// knownName returns the name of the request's token if this node knows it, and otherwise "". The
// token may be out of date, so it decides only whose share the request uses.
func (c *Caller) knownName() string { return c.backend.role.knownName(c) }

// RefuseUnknownToken returns an error only if the request has a secret that is certainly invalid.
// It is for a server's routes that need no token, on which Authorize refuses none.
func (c *Caller) RefuseUnknownToken(ctx context.Context) error {
	if !c.backend.cfg.ACL {
		return nil
	}
	err := Identify(ctx, c, c.origin.Secret())
	if errors.Is(err, apierror.ErrUnknownToken) {
		return err
	}
	return nil
}

// Reauthorize is for a request whose body has arrived. The client may have taken long to send it,
// and the token may have been deleted since Authorize.
func (c *Caller) Reauthorize(ctx context.Context) error {
	if c.tokens != nil {
		if err := c.confirmTokens(ctx); err != nil {
			return err
		}
	}
	return Recheck(c)
}

// Recheck returns an error if the token no longer allows a request that has waited.
func Recheck(c *Caller) error {
	if c.credential != nil {
		return c.recheckOnAgent()
	}
	if c.tokens == nil { // the request needs no token
		return nil
	}
	tokens, _ := c.backend.node.ACL()
	return c.renew(tokens, c.backend.node.ClusterTime())
}

// isLocalSetup reports whether the request manages a node that is in no cluster, and comes from the
// node's machine. Such a node has no tokens yet: they come with the cluster's state.
func (c *Caller) isLocalSetup() bool {
	manages := c.action.Permission.AboutProcesses() || (c.action.Local && !c.action.Writes)
	return manages && c.backend.node.Term() == 0 && c.origin.FromThisMachine()
}

// mayMonitor reports whether the request reads this node's status, health, metrics or list of
// backups, or needs Diagnosis, and this node's own tokens allow that. These responses show why a
// node serves no data.
func (c *Caller) mayMonitor() bool {
	p := &c.action.Permission
	own := p.AboutProcesses() || c.action.Local
	diagnoses := p.AboutProcesses() && c.action.Local
	return ((own && p.Level() == acl.Read) || diagnoses) && Authenticate(c, c.origin.Secret()) == nil && p.MetBy(c.who)
}

// Identify finds the token with a secret. A token that this node does not have may be new, so the
// node catches up with the leader before it refuses the secret.
func Identify(ctx context.Context, c *Caller, secret string) error {
	if Authenticate(c, secret) == nil {
		return nil
	}
	if err := c.backend.askLeader(ctx, askTimeout); err != nil {
		return err
	}
	return Authenticate(c, secret)
}

// Authenticate finds the token in this node's state.
func Authenticate(c *Caller, secret string) (err error) {
	c.tokens, _ = c.backend.node.ACL()
	c.who, err = c.tokens.Authenticate(secret, c.backend.node.ClusterTime())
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
// A change of the cluster or of this node's files is no command, so the log cannot refuse it. For
// such a request the node always asks the leader.
func (c *Caller) confirmTokens(ctx context.Context) error {
	a := c.action
	administers := a.Writes && (a.Local || a.Permission.AboutProcesses())
	if !administers && c.backend.stateAge() < maxStateAge {
		return nil
	}
	if !c.readsOwnState() {
		return c.backend.askLeader(ctx, c.backend.cfg.ReadTimeout)
	}
	if _, _, known := c.backend.node.Leader(); known {
		_ = c.backend.askLeader(ctx, askTimeout) // without a response, this node's own state decides
	}
	return nil
}

// RequireCurrentToken is for a request to a local route that must not rely on old tokens.
func RequireCurrentToken(ctx context.Context, c *Caller) error {
	if c.tokens != nil && c.backend.stateAge() >= maxStateAge {
		if err := c.backend.askLeader(ctx, c.backend.cfg.ReadTimeout); err != nil {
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

// Host returns the UUID of the host whose agent has forwarded the request; "" = none.
func (c *Caller) Host() string { return c.origin.Host() }

// RequireToken is Require for a permission that needs a token even while tokens are off. It
// identifies the caller if the route has not.
func RequireToken(ctx context.Context, c *Caller, p permission.Permission) error {
	if c.tokens == nil {
		if err := c.confirmTokens(ctx); err != nil {
			return err
		}
		if err := Identify(ctx, c, c.origin.Secret()); err != nil {
			return err
		}
	}
	return Require(c, p)
}
