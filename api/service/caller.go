package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// Action describes a route.
type Action struct {
	// Permission is checked before the handler runs.
	Permission Permission
	// Writes is set if the route changes something. The audit log has each such request.
	Writes bool
	// Local is set if the route works on this node's files, so that it needs no leader.
	Local bool
}

// Origin is the transport's side of a request. A Caller asks it only when necessary.
type Origin interface {
	// Secret returns the secret of the request's token; "" = none.
	Secret() string
	// Stale reports whether the request accepts this node's state, however old it is.
	Stale() bool
	// FromThisMachine reports whether the client runs on the node's machine.
	FromThisMachine() bool
	// Remote reports whether the client counts as running on another machine, see Caller.Agent.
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
	// Admit counts the request as in progress, or refuses it.
	Admit() error
	// Expect waits until the response has n bytes of the memory budget.
	Expect(n int) error
	// Hold declares that the request keeps n bytes while it sends its response.
	Hold(n int)
	// TakeTurn waits until the request may build its response. Few requests have a turn at a time.
	// It ends with EndTurn, when the request begins to wait, and while the response is being sent.
	TakeTurn() error
	EndTurn()
	// ExtendDeadlines lets the request take d longer than an ordinary one.
	ExtendDeadlines(d time.Duration)
	// EnterWaiting counts the request as a watch or a blocking read. leave ends the wait.
	EnterWaiting() (leave func(), err error)
	// TakeSlot counts the request as a job until leave is called.
	TakeSlot(j Job) (leave func(), err error)
}

// Caller is one request: who sends it, and what the audit log and the response must say about it.
// Every operation takes one. It is not safe for concurrent use.
type Caller struct {
	// RequestID goes to the leader with a write, and into logs.
	RequestID string
	// IdempotencyKey, if not empty, makes a repeated write return its first result.
	IdempotencyKey string

	s      *Service
	action *Action
	origin Origin
	access

	position   Position
	positioned bool
	now        int64 // see Now
	nowKnown   bool

	timing raftstore.Timing

	source source // see Sending
	// registers is set by RegisterLocal. A host agent keeps the token of such a request.
	registers bool
	// waitsForChange is set by beginWait.
	waitsForChange bool

	subjects  subjects
	unaudited bool
}

// Reset prepares c for a request, so that callers can be pooled. Until Authorize has succeeded, an
// operation with c panics.
func (c *Caller) Reset(s *Service, a *Action, o Origin) {
	// A composite literal would stay in the stack frame of each waiting request, and double the
	// stack of a blocking list.
	buffer := c.subjects.json[:0]
	*c = Caller{}
	c.s, c.action, c.origin, c.subjects.json = s, a, o, buffer
}

// SlowRequest is the duration from which a request is logged with its TimingFields.
const SlowRequest = raftstore.SlowRequest

// TimingFields returns the fields of a log line that say where the time of the request went.
func (c *Caller) TimingFields(took time.Duration) []any { return c.timing.Fields(took) }

// Position says which state a request has read or written.
type Position struct {
	Index  uint64
	Leader string // "" = none is known
	// Stale is set for a stale read. Staleness is its upper bound; negative = unknown.
	Stale     bool
	Staleness time.Duration
}

// Position returns the position of the last read or write; ok is false if there was none.
func (c *Caller) Position() (p Position, ok bool) { return c.position, c.positioned }

func (c *Caller) setPosition(p Position) { c.position, c.positioned = p, true }

// Now returns the cluster time, in nanoseconds, from which the rest of a TTL is computed: the time
// of the last view of the past, or else the present.
func (c *Caller) Now() int64 {
	if c.nowKnown {
		return c.now
	}
	return c.s.node.ClusterTime()
}

// Token returns the caller's token; nil if it has none, or is not authorized yet.
func (c *Caller) Token() *acl.Token {
	if c.who == nil {
		return nil
	}
	return c.who.Token
}

// Allows reports whether the caller has a permission. Surfaces use it only to shape a response.
func (c *Caller) Allows(p Permission) bool { return p.metBy(c.who) }

// LacksPermission reports whether Authorize has failed only because of the route's permission: the
// request has a valid token, or none.
func (c *Caller) LacksPermission() bool { return c.required.Stated() && !c.Allows(c.required) }

// access is the identity of a request and the permission that it relies on.
type access struct {
	tokens *acl.State // the state that who comes from; nil if the request needs no token
	who    *acl.Identity
	// required must hold for as long as the request takes.
	required Permission
	// forHost is set by actForHost.
	forHost bool
}

// everyone is the identity of each request while tokens are off, and nobody that of a request that
// needs no token.
var (
	everyone = &acl.Identity{Permissions: allowAll()}
	nobody   = &acl.Identity{Permissions: new(acl.Permissions)}
)

func allowAll() *acl.Permissions {
	rules, _ := acl.BuiltIn(acl.Management)
	return acl.Combine(rules)
}

// require is check for a permission that must hold until the request ends.
func (a *access) require(p Permission) error {
	a.required = p
	return a.check(p)
}

// check returns an error if the token does not have a permission now.
func (a *access) check(p Permission) error {
	if p.metBy(a.who) {
		return nil
	}
	return a.refuse(p.String())
}

// refuse names the missing permission. It never reveals whether the subject exists.
func (a *access) refuse(needed string) *Error {
	if a.who.Token == nil {
		return Errorf("unauthenticated", "%s is needed, and the request has no token: send the header Authorization: Bearer SECRET", needed)
	}
	return Errorf("forbidden", "%s is needed, and token %s does not allow it", needed, a.who.Token.ID)
}

var errUnknownToken = &Error{Code: "unauthenticated", Text: acl.ErrUnknown.Error()}

// renew checks the required permission again if tokens or policies have changed, or if the token
// can expire.
func (a *access) renew(tokens *acl.State, now int64) error {
	if a.tokens == tokens && (a.who.Token == nil || a.who.Token.Expires == 0) {
		return nil
	}
	who, err := tokens.Renew(a.who, now)
	if err != nil {
		return errUnknownToken
	}
	a.tokens, a.who = tokens, who
	return a.check(a.required)
}

// Authorize identifies the caller and checks the permission of the route. name is the key or the
// service in the path, for a permission of OnNamed.
func (c *Caller) Authorize(ctx context.Context, name []byte) error {
	p := c.action.Permission
	switch {
	case c.s.host != nil && p.scope != nothing:
		if err := c.identifyOnHost(ctx, false); err != nil {
			return err
		}
		return c.require(p.For(name))
	case !c.s.cfg.ACL && !p.managesTokens(), c.isLocalSetup():
		c.who = everyone
		return nil
	case p.scope == nothing:
		c.who = nobody
		return nil
	}
	if err := c.confirmTokens(ctx); err != nil {
		return err
	}
	if err := c.s.node.Readable(); err != nil && !c.mayMonitor() {
		return err // the tokens are part of the missing state, so a refusal could be wrong
	}
	if err := c.identify(ctx, c.origin.Secret()); err != nil {
		return err
	}
	return c.require(p.For(name))
}

// Reauthorize is for a request whose body has arrived. The client may have taken long to send it,
// and the token may have been deleted since Authorize.
func (c *Caller) Reauthorize(ctx context.Context) error {
	if c.tokens == nil {
		return nil
	}
	if err := c.confirmTokens(ctx); err != nil {
		return err
	}
	return c.recheck()
}

// recheck returns an error if the token no longer allows a request that has waited.
func (c *Caller) recheck() error {
	if c.tokens == nil { // the request needs no token
		return nil
	}
	tokens, _ := c.s.node.ACL()
	return c.renew(tokens, c.s.node.ClusterTime())
}

// isLocalSetup reports whether the request manages a node that is in no cluster, and comes from the
// node's machine. Such a node has no tokens yet: they come with the cluster's state.
func (c *Caller) isLocalSetup() bool {
	manages := c.action.Permission.About(acl.Cluster) || (c.action.Local && !c.action.Writes)
	return manages && c.s.node.Term() == 0 && c.origin.FromThisMachine()
}

// mayMonitor reports whether the request reads this node's status, health, metrics or list of
// backups, or needs Diagnosis, and this node's own tokens allow that. These responses show why a
// node serves no data.
func (c *Caller) mayMonitor() bool {
	p := &c.action.Permission
	own := p.About(acl.Cluster) || c.action.Local
	diagnoses := p.About(acl.Cluster) && c.action.Local
	return ((own && p.level == acl.Read) || diagnoses) && c.authenticate(c.origin.Secret()) == nil && p.metBy(c.who)
}

// identify finds the token with a secret. A token that this node does not have may be new, so the
// node catches up with the leader before it refuses the secret.
func (c *Caller) identify(ctx context.Context, secret string) error {
	if c.authenticate(secret) == nil {
		return nil
	}
	if err := c.s.askLeader(ctx, askTimeout); err != nil {
		return err
	}
	return c.authenticate(secret)
}

// authenticate finds the token in this node's state.
func (c *Caller) authenticate(secret string) (err error) {
	c.tokens, _ = c.s.node.ACL()
	c.who, err = c.tokens.Authenticate(secret, c.s.node.ClusterTime())
	if err != nil {
		return errUnknownToken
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
	administers := a.Writes && (a.Local || a.Permission.About(acl.Cluster))
	if !administers && c.s.stateAge() < maxStateAge {
		return nil
	}
	if !c.readsOwnState() {
		return c.s.askLeader(ctx, c.s.cfg.ReadTimeout)
	}
	if _, _, known := c.s.node.Leader(); known {
		_ = c.s.askLeader(ctx, askTimeout) // without a response, this node's own state decides
	}
	return nil
}

// requireCurrentToken is for a request to a local route that must not rely on old tokens.
func (c *Caller) requireCurrentToken(ctx context.Context) error {
	if c.tokens != nil && c.s.stateAge() >= maxStateAge {
		if err := c.s.askLeader(ctx, c.s.cfg.ReadTimeout); err != nil {
			return err
		}
	}
	return c.recheck()
}

// readsOwnState reports whether the request is a stale read, or concerns only this node's status or
// files.
func (c *Caller) readsOwnState() bool {
	a := c.action
	if a.Local {
		return true
	}
	return a.Permission.level <= acl.Read && !a.Writes && (a.Permission.About(acl.Cluster) || c.origin.Stale())
}

// stateAge returns for how long the leader has not confirmed this node's state.
func (s *Service) stateAge() time.Duration {
	if age, ok := s.confirmed.Since(); ok {
		return age
	}
	return maxStateAge
}

// askLeader waits until this node has every write that was acknowledged before the call.
func (s *Service) askLeader(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	begin := time.Now()
	v, _, err := s.node.View(ctx, raftstore.ReadOptions{})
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
	s.confirmed.Set(begin)
	return nil
}
