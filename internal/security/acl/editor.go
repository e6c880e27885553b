package acl

import (
	"iter"
	"slices"
	"strings"
	"sync/atomic"
)

// Editor makes a State. Its cost follows the changes, and not the size of the state. The caller
// must not change a token, a policy or a rule that it has set.
type Editor struct{ next *State }

// loads counts the calls of NewEditor.
var loads atomic.Uint64

// NewEditor begins with a state that has no records.
func NewEditor() Editor {
	s := &State{
		policies: newTable[string, *Policy](), loginRules: newTable[string, *LoginRule](),
		tokens: newTable[string, *entry](), bySecret: newTable[uint64, []*entry](),
		byName: newTable[string, *Token](), byPolicy: newTable[string, *Token](),
		revision: Revision{load: loads.Add(1)}, changes: newTable[uint64, change](),
	}
	s.identifyTokenless()
	return Editor{s}
}

// Edit begins with a copy of s. Others may read s meanwhile, but must not call Edit. Only one
// changed copy of a state may be used, because two would have the same Revision.
func (s *State) Edit() Editor {
	next := *s
	next.policies, next.loginRules = s.policies.copy(), s.loginRules.copy()
	next.tokens, next.bySecret = s.tokens.copy(), s.bySecret.copy()
	next.byName, next.byPolicy = s.byName.copy(), s.byPolicy.copy()
	next.changes = s.changes.copy()
	return Editor{&next}
}

// State returns the result. The editor must not be used afterwards.
func (e Editor) State() *State { return e.next }

// SetBootstrapped sets State.Bootstrapped.
func (e Editor) SetBootstrapped(done bool) { e.next.Bootstrapped = done }

// SetToken adds a token, or replaces the one with its id.
func (e Editor) SetToken(t *Token) {
	s, added := e.next, &entry{token: t}
	e.DeleteToken(t.ID)
	s.tokens.Set(t.ID, added)
	similar, _ := s.bySecret.Get(secretKey(t.Hash))
	i, _ := slices.BinarySearchFunc(similar, t.ID, func(other *entry, id string) int {
		return strings.Compare(other.token.ID, id)
	})
	s.bySecret.Set(secretKey(t.Hash), slices.Insert(slices.Clone(similar), i, added))
	s.byName.Set(nameKey(t), t)
	for _, name := range t.Policies {
		s.byPolicy.Set(policyKey(name, t.ID), t)
	}
	if LoginRuleOf(t.Name) != "" {
		s.logins++
	}
}

// DeleteToken removes the token with an id, if there is one.
func (e Editor) DeleteToken(id string) {
	s := e.next
	s.note(change{token: id})
	removed, ok := s.tokens.Delete(id)
	if !ok {
		return
	}
	t := removed.token
	if similar, _ := s.bySecret.Delete(secretKey(t.Hash)); len(similar) > 1 {
		others := slices.DeleteFunc(slices.Clone(similar), func(other *entry) bool { return other == removed })
		s.bySecret.Set(secretKey(t.Hash), others)
	}
	s.byName.Delete(nameKey(t))
	for _, name := range t.Policies {
		s.byPolicy.Delete(policyKey(name, id))
	}
	if LoginRuleOf(t.Name) != "" {
		s.logins--
	}
}

// SetPolicy adds a policy, or replaces the one with its name by one with a higher modify index.
func (e Editor) SetPolicy(p *Policy) {
	e.next.policies.Set(p.Name, p)
	e.policyChanged(p.Name)
}

// DeletePolicy removes the policy with a name, if there is one.
func (e Editor) DeletePolicy(name string) {
	e.next.policies.Delete(name)
	e.policyChanged(name)
}

func (e Editor) policyChanged(name string) {
	e.next.note(change{policy: name})
	for t := range e.next.TokensWithPolicy(name) { // an idle token must not keep the old rules in memory
		entry, _ := e.next.tokens.Get(t.ID)
		entry.who.Store(nil)
	}
	if name == Anonymous || name == DNS {
		e.next.identifyTokenless()
	}
}

// SetLoginRule adds a login rule, or replaces the one with its name.
func (e Editor) SetLoginRule(r *LoginRule) { e.next.loginRules.Set(r.Name, r) }

// DeleteLoginRule removes the login rule with a name, if there is one.
func (e Editor) DeleteLoginRule(name string) { e.next.loginRules.Delete(name) }

// identifyTokenless sets the identities of the callers that have no token.
func (s *State) identifyTokenless() {
	s.anonymous = &Identity{
		Permissions: s.combine(Anonymous),
		Version:     s.version(&Token{Policies: []string{Anonymous}}),
	}
	s.dns = s.anonymous
	if s.Policy(DNS) != nil {
		s.dns = &Identity{Permissions: s.combine(DNS)}
	}
}

// Revision identifies the tokens and policies of a State within one process, without keeping them
// in memory. No state has the zero value.
type Revision struct {
	// load identifies the call of NewEditor from which the state descends, and number counts the
	// changes since then.
	load, number uint64
}

// After reports whether r is from a later state than other.
func (r Revision) After(other Revision) bool {
	return r.load > other.load || (r.load == other.load && r.number > other.number)
}

// Revision returns the revision of the state.
func (s *State) Revision() Revision { return s.revision }

// change names a token or a policy that was set or deleted.
type change struct{ token, policy string }

// maxChanges is the number of changes that ChangedSince knows.
const maxChanges = 4096

func (s *State) note(c change) {
	s.revision.number++
	s.changes.Set(s.revision.number, c)
	if s.revision.number > maxChanges {
		s.changes.Delete(s.revision.number - maxChanges)
	}
}

// ChangedSince returns the ids of the tokens that have changed since an earlier state, or whose
// policies have. "" stands for the requests without a token, and an id can occur several times. If
// known is false, any token may have changed.
func (s *State) ChangedSince(earlier Revision) (ids iter.Seq[string], known bool) {
	now := s.revision
	if earlier.load != now.load || earlier.number > now.number || now.number-earlier.number > maxChanges {
		return nil, false
	}
	return func(yield func(string) bool) {
		done := map[change]bool{}
		s.changes.Ascend(earlier.number+1, func(_ uint64, c change) bool {
			if done[c] {
				return true
			}
			done[c] = true
			if c.policy == "" {
				return yield(c.token)
			}
			for t := range s.TokensWithPolicy(c.policy) {
				if !yield(t.ID) {
					return false
				}
			}
			return c.policy != Anonymous || yield("")
		})
	}, true
}
