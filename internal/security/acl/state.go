package acl

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"time"
)

// The policies that always exist and cannot be changed. The policies Anonymous and DNS can be set
// like any other. Anonymous applies to requests without a token, and DNS to DNS queries.
const (
	Management = "management"
	ReadOnly   = "read-only"
	Anonymous  = "anonymous"
	DNS        = "dns"
)

// A policy whose name is one of these prefixes followed by a service or a node, such as
// "node-identity.app1", is built in, too. It has the rules of Consul's identity for that name. So a
// fleet with a token for each host needs no stored policy for each.
const (
	ServiceIdentity = "service-identity."
	NodeIdentity    = "node-identity."
)

// BuiltIn returns the rules of a built-in policy. They have no "deny", which would override the
// other policies of a token.
func BuiltIn(name string) (Rules, bool) {
	write, read := Write, Read
	switch name {
	case Management:
		all := map[string]Level{"": Write}
		return Rules{
			Keys: all, Services: all, Events: all, Agents: all, Hosts: all,
			Sessions: &write, Checks: &write, Cluster: &write, Data: &write, ACL: &write,
		}, true
	case ReadOnly:
		all := map[string]Level{"": Read}
		return Rules{Keys: all, Services: all, Events: all, Agents: all, Checks: &read, Cluster: &read}, true
	}
	if service, ok := strings.CutPrefix(name, ServiceIdentity); ok && service != "" {
		return Rules{
			Services: map[string]Level{"": Read, service: Write, service + "-sidecar-proxy": Write},
			Checks:   &read,
		}, true
	}
	if node, ok := strings.CutPrefix(name, NodeIdentity); ok && node != "" {
		return Rules{Services: map[string]Level{"": Read}, Nodes: map[string]Level{node: Write}}, true
	}
	return Rules{}, false
}

// LastChange says when a policy, a token or a login rule was last written, and by whom.
type LastChange struct {
	Time   time.Time
	Author string
}

// Policy is a named set of rules.
type Policy struct {
	Name, Description string
	Rules             Rules
	ModifyIndex       uint64
	LastChange        LastChange
}

// The limits for the stored policies, for the tokens, and for the policies of one token.
const (
	MaxPolicies      = 1000
	MaxTokens        = 10_000
	MaxTokenPolicies = 64
)

// MaxRevocations is the number of revoked names that each group of keys.RevocationsOf stores. It is
// a constant of the format.
const MaxRevocations = 64

// MaxNameLen is the length of the longest name of a token, in bytes.
const MaxNameLen = 256

// BootstrapName is the name of the first management token.
const BootstrapName = "bootstrap"

// Token is the record that a secret identifies. The secret itself is not stored.
type Token struct {
	ID, Description string
	// Name says who uses the token, and never changes. Tokens with the same name count as one
	// caller: as an author, as the owner of sessions, and for idempotency keys and fair shares.
	Name string
	// JWTHash identifies the JWT of a login, and ClaimsHash its claims without the times and the
	// JWT's id. Both are 0 for a hand-made token.
	JWTHash, ClaimsHash uint64
	// Hash is the SHA-256 of the secret. The secret is random, so a slow hash would add nothing.
	Hash     [sha256.Size]byte
	Policies []string
	// Expires is in nanoseconds of cluster time; 0 = never.
	Expires int64
	// WallDeadline is Expires by the leader's wall clock; zero for a token from format 6.
	WallDeadline time.Time
	// LocalDeadline ends the token's access on this node even if an outage stops cluster time. It
	// differs between nodes, so applying an entry must not read it.
	LocalDeadline            *Deadline
	CreateIndex, ModifyIndex uint64
	LastChange               LastChange
	// SignInKey is the result of the function SignInKey; nil until a node has stored it.
	SignInKey ed25519.PublicKey
	// SignedOut has the newest MaxSignOuts of the ended sign-ins, in ascending order.
	SignedOut []int64
}

// String returns the id for messages, and the name if it differs: "3f9c (shop)".
func (t *Token) String() string {
	if t.Name == t.ID {
		return t.ID
	}
	return t.ID + " (" + t.Name + ")"
}

// NewSecret returns a random secret and its hash.
func NewSecret() (secret string, hash [sha256.Size]byte) {
	var b [32]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	secret = base64.RawURLEncoding.EncodeToString(b[:])
	return secret, sha256.Sum256([]byte(secret))
}

// Identity is the sender of a request, with its permissions.
type Identity struct {
	// Token is nil for a request without one.
	Token *Token
	*Permissions
	// Version changes with the token and with each of its policies; see [Version].
	Version uint64

	cause string // see Unrestricted
}

// Version returns the version of an identity. hash is that of its secret and modified the modify
// index of its token; both are zero without a token. policies is the sum of the modify indexes of
// its policies, which grows with every change. Log entries contain the result, so the function is
// part of the log's format.
func Version(hash [sha256.Size]byte, modified, policies uint64) uint64 {
	// Removing a policy from a token raises modified and lowers policies. The large odd factor
	// keeps the two changes from cancelling each other.
	const spread = 0x9e3779b97f4a7c15
	return binary.BigEndian.Uint64(hash[:]) + modified*spread + policies
}

var allPermissions = sync.OnceValue(func() *Permissions {
	rules, _ := BuiltIn(Management)
	return Combine(rules)
})

// Unrestricted returns an identity that has all permissions and depends on no token. cause says why
// it needs none, such as "tokens are off" or "health check", and must not be empty.
func Unrestricted(cause string) *Identity {
	return &Identity{Permissions: allPermissions(), cause: cause}
}

// MayPropose reports whether a log entry can name the identity: it has a token, the version of the
// policy Anonymous, or a cause. id may be nil.
func (id *Identity) MayPropose() bool {
	return id != nil && id.Permissions != nil && (id.ID() != "" || id.Version != 0 || id.cause != "")
}

// Name returns the name of the token; "" = there is none.
func (id *Identity) Name() string {
	if id.Token == nil {
		return ""
	}
	return id.Token.Name
}

// MayUseSessionOf reports whether the identity may use and end the sessions of an owner.
func (id *Identity) MayUseSessionOf(owner string) bool {
	return Owns(id.Name(), owner) || id.IsOperator()
}

// Owns reports whether a name counts as the owner of a session. A session without an owner is open
// to all, so that its locks survive when tokens are turned on.
func Owns(name, owner string) bool { return owner == "" || owner == name }

// ID returns the id of the token; "" = there is none.
func (id *Identity) ID() string {
	if id.Token == nil {
		return ""
	}
	return id.Token.ID
}

// Records are the stored parts of a State.
type Records struct {
	// Bootstrapped: the first management token was given out.
	Bootstrapped bool
	Policies     map[string]*Policy
	Tokens       map[string]*Token // by id
	LoginRules   map[string]*LoginRule
}

// State has all policies, tokens and login rules at one index. Only the local deadlines of its
// tokens change.
type State struct {
	Records

	byHash    map[[sha256.Size]byte]*Token
	anonymous *Identity
	dns       *Identity
	known     sync.Map // of *Token to *Identity, made at the first use
	combined  sync.Map // of the names of policies to *Permissions
}

// NewState returns the state that these records make. The caller must not change them afterwards.
func NewState(r Records) *State {
	s := &State{Records: r, byHash: make(map[[sha256.Size]byte]*Token, len(r.Tokens))}
	for _, t := range r.Tokens {
		s.byHash[t.Hash] = t
	}
	s.anonymous = &Identity{
		Permissions: s.combine([]string{Anonymous}),
		Version:     s.version(&Token{Policies: []string{Anonymous}}),
	}
	s.dns = s.anonymous
	if s.Policies[DNS] != nil {
		s.dns = &Identity{Permissions: s.combine([]string{DNS})}
	}
	return s
}

// ForDNS returns the identity of DNS queries. It has the policy DNS, or Anonymous if that is not
// set.
func (s *State) ForDNS() *Identity { return s.dns }

// Policy returns a policy, which may be built in; nil if there is none with this name.
func (s *State) Policy(name string) *Policy {
	if rules, ok := BuiltIn(name); ok {
		return &Policy{Name: name, Rules: rules}
	}
	return s.Policies[name]
}

// combine ignores policies that do not exist. Tokens with the same policies get the same pointer,
// so their requests can share responses.
func (s *State) combine(policies []string) *Permissions {
	key := strings.Join(policies, "/")
	if known, ok := s.combined.Load(key); ok {
		return known.(*Permissions)
	}
	var rules []Rules
	for _, name := range policies {
		if p := s.Policy(name); p != nil {
			rules = append(rules, p.Rules)
		}
	}
	known, _ := s.combined.LoadOrStore(key, Combine(rules...))
	return known.(*Permissions)
}

func (s *State) version(t *Token) uint64 {
	var sum uint64
	for _, name := range t.Policies {
		if p := s.Policies[name]; p != nil {
			sum += p.ModifyIndex
		}
	}
	return Version(t.Hash, t.ModifyIndex, sum)
}

// Summary has the facts about an identity that the state machine needs.
type Summary struct {
	Name    string
	Version uint64
	Expires int64
}

// SummaryOf describes the token with an id, or with "" the requests without one. Unlike Of it does
// not combine policies, so it takes the same time whatever their size.
func (s *State) SummaryOf(id string) (who Summary, found bool) {
	if id == "" {
		return Summary{Version: s.anonymous.Version}, true
	}
	t := s.Tokens[id]
	if t == nil {
		return Summary{}, false
	}
	return Summary{Name: t.Name, Version: s.version(t), Expires: t.Expires}, true
}

// ErrUnknown means that no token has this secret, or that it has expired.
var ErrUnknown = errors.New("the token is unknown or has expired")

// Authenticate returns the identity of a secret ("" = a request without one) at a cluster time in
// nanoseconds.
func (s *State) Authenticate(secret string, now int64) (*Identity, error) {
	if secret == "" {
		return s.anonymous, nil
	}
	var buf [64]byte // a secret of NewSecret fits, so that nothing is allocated
	return s.find(sha256.Sum256(append(buf[:0], secret...)), now)
}

// Renew returns the current identity for an identity from an earlier state.
func (s *State) Renew(id *Identity, now int64) (*Identity, error) {
	if id.Token == nil {
		return s.anonymous, nil
	}
	return s.find(id.Token.Hash, now)
}

// HasSecret reports whether a token has the secret with this SHA-256.
func (s *State) HasSecret(hash [sha256.Size]byte) bool { return s.byHash[hash] != nil }

func (s *State) find(hash [sha256.Size]byte, now int64) (*Identity, error) {
	t := s.byHash[hash]
	if t == nil {
		return nil, ErrUnknown
	}
	expired := t.Expires != 0 && t.Left(now) == 0
	if expired {
		return nil, ErrUnknown
	}
	return s.Of(t), nil
}

// Of returns the identity of a token of this state.
func (s *State) Of(t *Token) *Identity {
	if id, ok := s.known.Load(t); ok {
		return id.(*Identity)
	}
	id, _ := s.known.LoadOrStore(t, &Identity{Token: t, Permissions: s.combine(t.Policies), Version: s.version(t)})
	return id.(*Identity)
}
