package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/raftstore"
)

// need is something that a request must be allowed to do. Every route states one (routes.go); a handler
// states a more specific one when it knows the names in the query.
type need struct {
	scope scope
	level acl.Level
	of    []acl.Resource
	name  []byte
}

type scope uint8

const (
	unstated scope = iota // of a route: Server.route panics
	nothing
	anyToken // a valid token, whatever it allows
	whole    // a resource without names
	one      // the key or service with the name; in the table: the one in the path
	some     // at least one key or service whose name begins with the name
	all      // every key or service whose name begins with the name, whether it exists or not
)

// The needs of the table of routes.

// on is for a resource without names.
func on(r acl.Resource, l acl.Level) need { return need{scope: whole, level: l, of: []acl.Resource{r}} }

// onNamed is for the key or service in the path.
func onNamed(r acl.Resource, l acl.Level) need {
	return need{scope: one, level: l, of: []acl.Resource{r}}
}

// onEach is for names in the query, the body or the answer. The route needs the level on some name. Then
// allowedView and allowedEvents leave out of the answer what the token may not read, and propose refuses a
// write that contains anything else.
func onEach(l acl.Level, of ...acl.Resource) need { return need{scope: some, level: l, of: of} }

// to is the need for one name, or for those that begin with it.
func (n need) to(name []byte) need {
	n.name = name
	return n
}

// String returns what error messages say: keys "app/x": write.
func (n need) String() string {
	var of []string
	for _, r := range n.of {
		of = append(of, r.String())
	}
	text := strings.Join(of, " or ")
	switch {
	case n.scope == anyToken:
		return "a valid token"
	case n.scope == one:
		text += fmt.Sprintf(" %q", clipName(n.name))
	case n.scope == all:
		text = fmt.Sprintf("all %s below %q", text, clipName(n.name))
	case n.scope == some && len(n.name) > 0:
		text += fmt.Sprintf(" below %q", clipName(n.name))
	}
	return text + ": " + n.level.String()
}

func (n *need) metBy(who *acl.Identity) bool {
	switch n.scope {
	case nothing:
		return true
	case anyToken:
		return who.Token != nil
	case whole:
		return who.Allows(n.of[0], n.level)
	}
	for _, r := range n.of {
		switch {
		case n.scope == one && who.AllowsName(r, n.name, n.level),
			n.scope == some && who.AllowsAny(r, n.name, n.level),
			n.scope == all && who.AllowsBelow(r, n.name, n.level):
			return true
		}
	}
	return false
}

// aboutTokens reports whether a route manages tokens. It always needs one, even while others do not:
// otherwise anyone could create a token while tokens are off, and use it after they are turned on.
func (n *need) aboutTokens() bool {
	return n.scope == anyToken || n.scope == whole && n.of[0] == acl.ACL
}

// access is who sends a request, and what it does.
type access struct {
	tokens *acl.State // the state that who was determined from; nil if the request needs no token
	who    *acl.Identity
	// asked is the last need, which must hold for as long as the request takes.
	asked need
}

// everyone is the identity of each request while tokens are off, nobody that of requests which need no token.
var (
	everyone = &acl.Identity{Permissions: allowAll()}
	nobody   = &acl.Identity{Permissions: new(acl.Permissions)}
)

func allowAll() *acl.Permissions {
	rules, _ := acl.BuiltIn(acl.Management)
	return acl.Combine(rules)
}

// require returns an error if the token does not allow what the request needs, now or for as long as it
// takes.
func (a *access) require(n need) error {
	a.asked = n
	return a.allows(n)
}

// allows returns an error if the token does not allow something at the moment.
func (a *access) allows(n need) error {
	if n.metBy(a.who) {
		return nil
	}
	return a.refuse(n.String())
}

// refuse says what is needed, and never whether it exists.
func (a *access) refuse(needed string) *failure {
	if a.who.Token == nil {
		return &failure{status: http.StatusUnauthorized, code: "unauthenticated",
			text: fmt.Sprintf("%s is needed, and the request has no token: send the header Authorization: Bearer SECRET", needed)}
	}
	return &failure{status: http.StatusForbidden, code: "forbidden", text: fmt.Sprintf("%s is needed, and token %s does not allow it", needed, a.who.Token.ID)}
}

var errUnknownToken = &failure{status: http.StatusUnauthorized, code: "unauthenticated", text: acl.ErrUnknown.Error()}

// renew decides again if tokens or policies have changed, or if the token can expire.
func (a *access) renew(tokens *acl.State, now int64) error {
	if a.tokens == tokens && (a.who.Token == nil || a.who.Token.Expires == 0) {
		return nil
	}
	who, err := tokens.Renew(a.who, now)
	if err != nil {
		return errUnknownToken
	}
	a.tokens, a.who = tokens, who
	return a.require(a.asked)
}

// authorise decides whether the request may go to its handler.
func (c *call) authorise() error {
	needs := c.route.needs
	switch {
	case !c.s.cfg.ACL && !needs.aboutTokens(), c.isLocalSetup():
		c.who = everyone
		return nil
	case needs.scope == nothing:
		c.who = nobody
		return nil
	}
	if err := c.confirmTokens(); err != nil {
		return err
	}
	if err := c.identify(); err != nil {
		return err
	}
	if needs.scope == one {
		name, err := c.pathTarget()
		if err != nil {
			return err
		}
		needs = needs.to(name)
	}
	return c.require(needs)
}

// isLocalSetup reports whether the request manages a node that is in no cluster, and comes from the node's
// machine. Such a node has no tokens yet: those of the cluster come with its state.
func (c *call) isLocalSetup() bool {
	needs := c.route.needs
	return needs.scope == whole && needs.of[0] == acl.Cluster && c.s.node.Term() == 0 && c.fromThisMachine()
}

// identify finds the token of the request. One that this node does not have may be new, so it asks the
// leader before it refuses it.
func (c *call) identify() error {
	secret := c.secret()
	if c.authenticate(secret) == nil {
		return nil
	}
	if err := c.s.askLeader(c.r.Context(), askPatience); err != nil {
		return err
	}
	return c.authenticate(secret)
}

// authenticate finds the token among those that this node has.
func (c *call) authenticate(secret string) (err error) {
	c.tokens, _ = c.s.node.ACL()
	if c.who, err = c.tokens.Authenticate(secret, c.s.node.ClusterTime()); err != nil {
		return errUnknownToken
	}
	return nil
}

// renewed is for a request that has waited: it returns an error if its token does not allow it any more.
func (c *call) renewed() error {
	if c.tokens == nil { // the request needs no token
		return nil
	}
	tokens, _ := c.s.node.ACL()
	return c.renew(tokens, c.s.node.ClusterTime())
}

// authoriseAgain is for a request whose body has arrived: the client may have taken long to send it, and the
// token may have been deleted since authorise.
func (c *call) authoriseAgain() error {
	if c.tokens == nil {
		return nil
	}
	if err := c.confirmTokens(); err != nil {
		return err
	}
	return c.renewed()
}

// secretOf returns the secret that a request has; "" = none.
func secretOf(h http.Header) string {
	if v := h["X-Konsul-Token"]; len(v) > 0 {
		return v[0]
	}
	if v := h["Authorization"]; len(v) > 0 {
		if scheme, secret, _ := strings.Cut(v[0], " "); strings.EqualFold(scheme, "Bearer") {
			return strings.TrimSpace(secret)
		}
	}
	return ""
}

// pathTarget returns the key or the service in the path.
func (c *call) pathTarget() ([]byte, error) {
	if c.route.needs.of[0] == acl.Keys {
		return c.key, nil
	}
	name, err := c.pathParam("name")
	if err != nil {
		return nil, badRequest("malformed service name: %v", err)
	}
	return []byte(name), nil
}

const (
	// maxTokenAge is how old this node's tokens and policies may be.
	maxTokenAge = 10 * time.Second
	// askPatience bounds the wait for the leader where a request can continue without its answer.
	askPatience = 500 * time.Millisecond
)

// confirmTokens makes sure that this node's tokens and policies are not older than maxTokenAge. Without a
// leader only stale reads and requests for this node's own status are served.
func (c *call) confirmTokens() error {
	if c.s.tokenAge() < maxTokenAge {
		return nil
	}
	if !c.ownState() {
		return c.s.askLeader(c.r.Context(), c.s.cfg.ReadTimeout)
	}
	if _, _, known := c.s.node.Leader(); known {
		_ = c.s.askLeader(c.r.Context(), askPatience) // without an answer, this node's own state decides
	}
	return nil
}

// ownState reports whether the request reads what this node has, however old it is.
func (c *call) ownState() bool {
	n := c.route.needs
	if n.level > acl.Read || c.route.writes {
		return false
	}
	return n.scope == whole && n.of[0] == acl.Cluster || c.wantsStale()
}

// wantsStale reports whether the request asks for a stale read.
func (c *call) wantsStale() bool {
	if c.route.surface != nil {
		return c.route.surface.Stale(c.r)
	}
	consistency, _ := c.query.find("consistency")
	return consistency != nil && consistency.value == "stale"
}

// tokenAge returns for how long the leader has not confirmed this node's tokens and policies.
func (s *Server) tokenAge() time.Duration {
	if age, ok := s.confirmed.Since(); ok {
		return age
	}
	return maxTokenAge
}

// askLeader waits until this node has everything that was acknowledged before the call.
func (s *Server) askLeader(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	begin := time.Now()
	v, _, err := s.node.View(ctx, raftstore.ReadOptions{})
	if err != nil {
		return fmt.Errorf("%w: this node's tokens and policies may be out of date: %w", raftstore.ErrNoLeader, err)
	}
	v.Close()
	s.confirmed.Set(begin)
	return nil
}
