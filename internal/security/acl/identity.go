package acl

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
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

	once     sync.Once
	compiled *compiled
}

// compile works at the first use, which is usually after the entry that sets the policy.
func (p *Policy) compile() *compiled {
	p.once.Do(func() { p.compiled = compile(p.Rules) })
	return p.compiled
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
