package acl

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
)

// State has all policies, tokens and login rules at one index. Only the local deadlines of its
// tokens change. An [Editor] makes the next state, which shares all unchanged parts with this one.
//
// Code that waits must keep an [Identity] or a [Revision] instead of a state. Otherwise it keeps
// the tokens and policies that are replaced meanwhile.
type State struct {
	// Bootstrapped: the first management token was given out.
	Bootstrapped bool

	policies   table[string, *Policy]
	loginRules table[string, *LoginRule]
	tokens     table[string, *entry] // by id
	bySecret   table[uint64, []*entry]
	byName     table[string, *Token] // see nameKey
	byPolicy   table[string, *Token] // see policyKey
	logins     int

	anonymous, dns *Identity

	revision Revision
	changes  table[uint64, change] // the newest maxChanges, by Revision.number
}

// entry is a token with the identity that was last made for it.
type entry struct {
	token *Token
	who   atomic.Pointer[Identity]
}

// sep separates the parts of a key in an index. No name and no id contains it.
const sep = "\x00"

func secretKey(hash [sha256.Size]byte) uint64 { return binary.BigEndian.Uint64(hash[:]) }
func claimsPrefix(t *Token) string            { return fmt.Sprintf("%s%s%016x", t.Name, sep, t.ClaimsHash) }
func nameKey(t *Token) string                 { return claimsPrefix(t) + t.ID }
func policyKey(policy, id string) string      { return policy + sep + id }

// Token returns the token with an id; nil if there is none.
func (s *State) Token(id string) *Token {
	if e, ok := s.tokens.Get(id); ok {
		return e.token
	}
	return nil
}

// Tokens returns all tokens, sorted by id.
func (s *State) Tokens() iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		s.tokens.Ascend("", func(_ string, e *entry) bool { return yield(e.token) })
	}
}

// TokenCount returns the number of all tokens.
func (s *State) TokenCount() int { return s.tokens.Len() }

// LoginCount returns the number of tokens that come from logins.
func (s *State) LoginCount() int { return s.logins }

// TokensNamed returns the tokens with a name.
func (s *State) TokensNamed(name string) iter.Seq[*Token] { return below(s.byName, name+sep) }

// TokensLike returns the tokens with the name and the ClaimsHash of t.
func (s *State) TokensLike(t *Token) iter.Seq[*Token] { return below(s.byName, claimsPrefix(t)) }

// TokensOfRule returns the tokens that come from a login rule.
func (s *State) TokensOfRule(rule string) iter.Seq[*Token] { return below(s.byName, LoginPrefix(rule)) }

// TokensWithPolicy returns the tokens that have a policy, sorted by id.
func (s *State) TokensWithPolicy(name string) iter.Seq[*Token] {
	return below(s.byPolicy, policyKey(name, ""))
}

// TokensWithSecret returns the tokens whose secret has this SHA-256, sorted by id.
func (s *State) TokensWithSecret(hash [sha256.Size]byte) iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		similar, _ := s.bySecret.Get(secretKey(hash))
		for _, e := range similar {
			if e.token.Hash == hash && !yield(e.token) {
				return
			}
		}
	}
}

// Policy returns a policy, which may be built in; nil if there is none with this name.
func (s *State) Policy(name string) *Policy {
	if rules, ok := BuiltIn(name); ok {
		return &Policy{Name: name, Rules: rules}
	}
	p, _ := s.policies.Get(name)
	return p
}

// Policies returns the policies that are not built in, sorted by name.
func (s *State) Policies() iter.Seq[*Policy] { return below(s.policies, "") }

// LoginRule returns the login rule with a name; nil if there is none.
func (s *State) LoginRule(name string) *LoginRule {
	rule, _ := s.loginRules.Get(name)
	return rule
}

// LoginRules returns all login rules, sorted by name.
func (s *State) LoginRules() iter.Seq[*LoginRule] { return below(s.loginRules, "") }

// ForDNS returns the identity of DNS queries. It has the policy DNS, or Anonymous if that is not
// set.
func (s *State) ForDNS() *Identity { return s.dns }

// combine ignores policies that do not exist.
func (s *State) combine(names ...string) *Permissions {
	policies := make([]*compiled, 0, len(names))
	for _, name := range names {
		if p := s.Policy(name); p != nil {
			policies = append(policies, p.compile())
		}
	}
	return combine(policies)
}

func (s *State) version(t *Token) uint64 {
	var sum uint64
	for _, name := range t.Policies {
		if p, ok := s.policies.Get(name); ok {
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
	t := s.Token(id)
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
func (s *State) HasSecret(hash [sha256.Size]byte) bool { return s.withSecret(hash) != nil }

func (s *State) withSecret(hash [sha256.Size]byte) *entry {
	similar, _ := s.bySecret.Get(secretKey(hash))
	if i := slices.IndexFunc(similar, func(e *entry) bool { return e.token.Hash == hash }); i >= 0 {
		return similar[i]
	}
	return nil
}

func (s *State) find(hash [sha256.Size]byte, now int64) (*Identity, error) {
	e := s.withSecret(hash)
	if e == nil || e.token.Expired(now) {
		return nil, ErrUnknown
	}
	return s.identity(e), nil
}

// Of returns the identity of the token with an id, even if it has expired; nil if there is none.
func (s *State) Of(id string) *Identity {
	if e, ok := s.tokens.Get(id); ok {
		return s.identity(e)
	}
	return nil
}

// identity keeps its result until one of the token's policies changes.
func (s *State) identity(e *entry) *Identity {
	version := s.version(e.token)
	who := e.who.Load()
	if who == nil || who.Version != version {
		who = &Identity{Token: e.token, Permissions: s.combine(e.token.Policies...), Version: version}
		e.who.Store(who)
	}
	return who
}
