package fsmtest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// ACL is the newest state of policies and tokens in the model.
type ACL struct {
	// Used is set if the state has the common record of policies and tokens.
	Used, Bootstrapped bool
	Reset              string // the last one
	Policies           map[string]*record.AclPolicy
	Tokens             map[string]*record.AclToken
	LoginRules         map[string]*record.AclLoginRule
	Revocations        map[string][]*record.AclRevocations_Name // by stored key
}

func newACL() ACL {
	return ACL{
		Policies:    map[string]*record.AclPolicy{},
		Tokens:      map[string]*record.AclToken{},
		LoginRules:  map[string]*record.AclLoginRule{},
		Revocations: map[string][]*record.AclRevocations_Name{},
	}
}

// access returns the result of a change of policies and tokens. It refuses the same changes as the
// state machine, in the same order.
func (m *Model) access(c *command.Acl) *command.Result {
	res := &command.Result{Index: m.Index}
	policy, token := m.ACL.Policies[c.Id], m.ACL.Tokens[c.Id]
	switch c.Step {
	case command.Acl_SET_POLICY:
		if policy == nil {
			policy = &record.AclPolicy{CreateIndex: m.Index}
		}
		m.ACL.Policies[c.Id] = &record.AclPolicy{
			Description: c.Description, Rules: c.Rules, CreateIndex: policy.CreateIndex,
			ModifyIndex: m.Index, Time: m.wall, Author: m.author,
		}
		m.ACL.Used, res.CreateIndex = true, policy.CreateIndex
	case command.Acl_DELETE_POLICY:
		res.Code, res.Name = m.deletePolicy(c.Id)
	case command.Acl_CREATE_TOKEN, command.Acl_BOOTSTRAP:
		m.createToken(c, res)
	case command.Acl_LOGIN:
		m.login(c, res)
	case command.Acl_SET_LOGIN_RULE:
		m.setLoginRule(c, res)
	case command.Acl_DELETE_LOGIN_RULE:
		if m.ACL.LoginRules[c.Id] == nil {
			res.Code, res.Name = command.Result_ACL_NOT_FOUND, c.Id
		}
		m.deleteLoginRule(c.Id)
	case command.Acl_UPDATE_TOKEN:
		if missing := m.missingPolicy(c.Policies); missing != "" || token == nil {
			res.Code, res.Name = command.Result_ACL_NOT_FOUND, cmp.Or(missing, c.Id)
			break
		}
		token.Description, token.Policies = c.Description, c.Policies
		token.ModifyIndex, res.CreateIndex = m.Index, token.CreateIndex
		token.Time, token.Author = m.wall, m.author
	case command.Acl_ROTATE_TOKEN:
		if token == nil {
			res.Code, res.Name = command.Result_ACL_NOT_FOUND, c.Id
			break
		}
		token.Sha256, token.ModifyIndex, res.CreateIndex = c.Sha256, m.Index, token.CreateIndex
		token.Time, token.Author = m.wall, m.author
		token.SignInKey = c.SignInKey
		m.markRevoked(token.Name)
	case command.Acl_DELETE_TOKEN:
		if token == nil {
			res.Code, res.Name = command.Result_ACL_NOT_FOUND, c.Id
			break
		}
		m.deleteToken(c.Id)
	case command.Acl_SET_SIGN_IN_KEY:
		if !slices.Equal(token.GetSha256(), c.Sha256) {
			res.Code, res.Name = command.Result_ACL_NOT_FOUND, c.Id
			break
		}
		token.SignInKey = c.SignInKey
	case command.Acl_SIGN_OUT:
		if token != nil {
			all := slices.Compact(slices.Sorted(slices.Values(append(token.SignedOut, c.SignIn))))
			token.SignedOut = all[max(len(all)-acl.MaxSignOuts, 0):]
		}
	case command.Acl_LIMIT_TOKENS:
		for _, l := range c.Limits {
			if t := m.ACL.Tokens[l.Id]; t.GetDeadline() != 0 {
				m.limitToken(t, max(l.Ttl, 1))
			}
		}
	case command.Acl_RESET:
		m.ACL.Bootstrapped = m.ACL.Bootstrapped && m.ACL.Reset == c.Id
		m.ACL.Used, m.ACL.Reset = true, c.Id
	}
	res.Succeeded = res.Code == command.Result_OK
	return res
}

// deletePolicy returns the code and the name in the result.
func (m *Model) deletePolicy(policy string) (command.Result_Code, string) {
	if m.ACL.Policies[policy] == nil {
		return command.Result_ACL_NOT_FOUND, policy
	}
	for _, name := range slices.Sorted(maps.Keys(m.ACL.LoginRules)) {
		if slices.Contains(m.ACL.LoginRules[name].Policies, policy) {
			return command.Result_ACL_IN_RULE, name
		}
	}
	for _, id := range slices.Sorted(maps.Keys(m.ACL.Tokens)) {
		if slices.Contains(m.ACL.Tokens[id].Policies, policy) {
			return command.Result_ACL_IN_USE, id
		}
	}
	delete(m.ACL.Policies, policy)
	return command.Result_OK, ""
}

func (m *Model) createToken(c *command.Acl, res *command.Result) {
	switch token := m.ACL.Tokens[c.Id]; {
	case token == nil:
		m.newToken(c, res)
	case string(token.Sha256) == string(c.Sha256):
		res.CreateIndex = token.CreateIndex
	default:
		res.Code, res.Name = command.Result_ACL_EXISTS, c.Id
	}
}

func (m *Model) newToken(c *command.Acl, res *command.Result) {
	t := &record.AclToken{
		Name: cmp.Or(c.Name, c.Id), Description: c.Description, Sha256: c.Sha256, Policies: c.Policies,
		JwtHash: c.JwtHash, ClaimsHash: c.ClaimsHash, CreateIndex: m.Index, ModifyIndex: m.Index,
		Time: m.wall, Author: m.author, SignInKey: c.SignInKey,
	}
	if c.Step == command.Acl_LOGIN {
		t.Author = t.Name
	}
	if c.Step == command.Acl_BOOTSTRAP {
		if m.ACL.Bootstrapped {
			res.Code = command.Result_ACL_BOOTSTRAPPED
			return
		}
		t.Name, t.Author = "bootstrap", "bootstrap"
		t.Policies, m.ACL.Bootstrapped = []string{acl.Management}, true
		delete(m.ACL.Tokens, m.tokenWith(c.Sha256))
	} else if same := m.tokenWith(c.Sha256); c.GivenSecret && same != "" {
		res.Code, res.Name = command.Result_ACL_EXISTS, same
		return
	}
	if missing := m.missingPolicy(t.Policies); missing != "" {
		res.Code, res.Name = command.Result_ACL_NOT_FOUND, missing
		return
	}
	if c.Ttl > 0 {
		m.limitToken(t, c.Ttl)
	}
	m.ACL.Tokens[c.Id], m.ACL.Used, res.CreateIndex = t, true, m.Index
}

func (m *Model) limitToken(t *record.AclToken, ttl int64) {
	t.Deadline = min(m.after(ttl), cmp.Or(t.Deadline, math.MaxInt64))
	if m.format >= logformat.V7 && m.wall != 0 {
		t.WallDeadline = min(m.wall+ttl/1000, cmp.Or(t.WallDeadline, math.MaxInt64))
	}
}

// tokenWith returns the id of the first token whose secret has a hash, or "".
func (m *Model) tokenWith(hash []byte) string {
	for _, id := range slices.Sorted(maps.Keys(m.ACL.Tokens)) {
		if string(m.ACL.Tokens[id].Sha256) == string(hash) {
			return id
		}
	}
	return ""
}

// missingPolicy returns the first of the names that no policy has, or "".
func (m *Model) missingPolicy(names []string) string {
	for _, name := range names {
		if _, builtIn := acl.BuiltIn(name); !builtIn && m.ACL.Policies[name] == nil {
			return name
		}
	}
	return ""
}

// endTokens removes the tokens that have expired.
func (m *Model) endTokens(now int64) (ended uint64) {
	for id, t := range m.ACL.Tokens {
		if t.Deadline != 0 && t.Deadline <= now {
			delete(m.ACL.Tokens, id)
			ended++
		}
	}
	return ended
}

func (m *Model) dumpACL() (lines []string) {
	all := &record.Acl{
		Bootstrapped: m.ACL.Bootstrapped,
		LastReset:    m.ACL.Reset,
		Policies:     uint64(len(m.ACL.Policies)),
		Tokens:       uint64(len(m.ACL.Tokens)),
	}
	all.LoginRules = uint64(len(m.ACL.LoginRules))
	if m.ACL.Used {
		lines = append(lines, dumpMessage(string(keys.ACLKey()), all))
	}
	for name, rule := range m.ACL.LoginRules {
		lines = append(lines, dumpMessage("sys:acl-login:"+name, rule))
	}
	for stored, names := range m.ACL.Revocations {
		lines = append(lines, dumpMessage(stored, &record.AclRevocations{Names: names}))
	}
	for name, p := range m.ACL.Policies {
		lines = append(lines, dumpMessage(string(keys.ACLPolicyKey(name)), p))
	}
	for id, t := range m.ACL.Tokens {
		lines = append(lines, dumpMessage(string(keys.ACLTokenKey(id)), t))
		if t.Deadline != 0 {
			lines = append(lines, dumpDue(t.Deadline, string(keys.ACLTokenKey(id))))
		}
	}
	return lines
}

// access makes a change of policies and tokens.
func (g *Generator) access() *command.Acl {
	r := g.Rand
	hash := sha256.Sum256([]byte{byte(r.IntN(40))})
	m := &command.Acl{Id: g.token()}
	switch p := r.IntN(100); {
	case p < 15:
		m.Step, m.Id, m.Rules = command.Acl_SET_POLICY, g.policy(), fmt.Sprintf(`{"keys":{"k%d/":"read"}}`, r.IntN(3))
	case p < 30:
		m.Step, m.Id = command.Acl_DELETE_POLICY, g.policy()
	case p < 60:
		m.Step, m.Sha256, m.Ttl = command.Acl_CREATE_TOKEN, hash[:], g.ttl(2)
		m.Name = []string{"", "shop", "shop", "ci"}[r.IntN(4)]
		m.GivenSecret = r.IntN(2) == 0
		for range r.IntN(3) {
			m.Policies = append(m.Policies, g.policy())
		}
	case p < 65:
		m.Step, m.Policies = command.Acl_UPDATE_TOKEN, []string{acl.NodeIdentity + "n", g.policy()}
	case p < 70:
		m.Step, m.Sha256 = command.Acl_ROTATE_TOKEN, hash[:]
	case p < 80:
		m.Step = command.Acl_DELETE_TOKEN
	case p < 86:
		m.Step, m.SignIn = command.Acl_SIGN_OUT, 1+r.Int64N(4)
	case p < 95:
		m.Step, m.Sha256 = command.Acl_BOOTSTRAP, hash[:]
	default:
		m.Step, m.Id = command.Acl_RESET, fmt.Sprint("r", r.IntN(3))
	}
	return m
}

// signInKey makes a command that gives a token a sign-in key, alone or with a new secret.
func (g *Generator) signInKey(model *Model) *command.Acl {
	r := g.variants
	hash := sha256.Sum256([]byte{byte(r.IntN(40))})
	steps := []command.Acl_Step{command.Acl_SET_SIGN_IN_KEY, command.Acl_CREATE_TOKEN, command.Acl_ROTATE_TOKEN}
	m := &command.Acl{Step: steps[r.IntN(3)], Id: fmt.Sprint("t", r.IntN(6)), Sha256: hash[:], SignInKey: hash[:]}
	if t := model.ACL.Tokens[m.Id]; t != nil && r.IntN(4) > 0 {
		m.Sha256 = t.Sha256
	}
	return m
}

func (g *Generator) token() string { return fmt.Sprint("t", g.Rand.IntN(6)) }

func (g *Generator) policy() string { return []string{"app", "app-2", acl.Anonymous}[g.Rand.IntN(3)] }
