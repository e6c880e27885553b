package fsmtest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// LoginRule returns the command that sets a login rule. Another audience makes it a change.
func LoginRule(name, audience string, policies ...string) *command.Acl {
	text, _ := json.Marshal(acl.LoginRule{ // it has only types that encode
		Issuer: "https://issuer.example", Audience: audience, Claims: map[string]string{"team": "shop"},
		NameClaim: "sub", Policies: policies, Lifetime: time.Hour,
	})
	return &command.Acl{Step: command.Acl_SET_LOGIN_RULE, Id: name, Rules: string(text), Policies: policies}
}

// Authorizes reports whether the identity of a command is unchanged and has not expired.
func (m *Model) Authorizes(c Command) bool {
	if !c.dependsOnToken() {
		return true
	}
	token := m.ACL.Tokens[c.Token]
	isGone := c.Token != "" && token == nil
	hasExpired := token.GetDeadline() != 0 && token.Deadline <= max(m.Registry.Now, c.Stamp)
	return !isGone && !hasExpired && c.TokenVersion == m.versionOf(token)
}

// AuthorOf returns the author of a client's command; "" if it has none, or if its token is gone.
func (m *Model) AuthorOf(c Command) string {
	if c.StatedName != "" && !c.dependsOnToken() {
		return c.StatedName + " (unverified)"
	}
	return m.ACL.Tokens[c.Token].GetName()
}

func (c Command) dependsOnToken() bool { return c.Token != "" || c.TokenVersion != 0 }

func (c Command) isOperator() bool { return c.Operator || !c.dependsOnToken() }

// versionOf returns the version of a token, or for nil that of callers without one.
func (m *Model) versionOf(token *record.AclToken) uint64 {
	if token == nil {
		token = &record.AclToken{Sha256: make([]byte, sha256.Size), Policies: []string{acl.Anonymous}}
	}
	var sum uint64
	for _, name := range token.Policies {
		sum += m.ACL.Policies[name].GetModifyIndex()
	}
	return acl.Version([sha256.Size]byte(token.Sha256), token.ModifyIndex, sum)
}

// useSession returns OK if a session exists, and the current entry may use it.
func (m *Model) useSession(id string) command.Result_Code {
	switch s := m.Registry.Sessions[id]; {
	case s == nil:
		return command.Result_SESSION_NOT_FOUND
	case s.Owner != "" && s.Owner != m.tokenName && !m.operator:
		return command.Result_NOT_OWNER
	}
	return command.Result_OK
}

func (m *Model) deleteToken(id string) {
	name := m.ACL.Tokens[id].Name
	delete(m.ACL.Tokens, id)
	for _, other := range m.ACL.Tokens {
		if other.Name == name {
			return
		}
	}
	m.markRevoked(name)
}

func (m *Model) markRevoked(owner string) {
	subject := "sys:revoked:" + owner
	m.lease(subject, int64(command.RevokedFor))
	marker := m.Registry.Leases[subject]
	marker.RevokedAt = m.Index
	m.Registry.Leases[subject] = marker
	if !m.KeepsRevocations() {
		return
	}
	stored, hash := keys.RevocationsOf(owner)
	names := slices.DeleteFunc(m.ACL.Revocations[string(stored)],
		func(n *record.AclRevocations_Name) bool { return n.Hash == hash })
	if len(names) == acl.MaxRevocations {
		names = names[1:]
	}
	m.ACL.Revocations[string(stored)] = append(names, &record.AclRevocations_Name{Hash: hash, Index: m.Index})
}

// KeepsRevocations reports whether the log has a format in which a revocation outlasts a restore.
func (m *Model) KeepsRevocations() bool { return m.format >= logformat.V7 }

func (m *Model) setLoginRule(c *command.Acl, res *command.Result) {
	if missing := m.missingPolicy(c.Policies); missing != "" {
		res.Code, res.Name = command.Result_ACL_NOT_FOUND, missing
		return
	}
	changed := &record.AclLoginRule{
		Rule: c.Rules, Policies: c.Policies, DeniedNames: c.DeniedNames,
		ModifyIndex: m.Index, Time: m.wall, Author: m.author,
	}
	if m.ACL.LoginRules[c.Id].GetRule() != c.Rules {
		m.deleteLoginRule(c.Id)
		m.ACL.LoginRules[c.Id] = changed
	}
	rule := m.ACL.LoginRules[c.Id]
	for _, name := range c.DeniedNames {
		if !slices.Contains(rule.DeniedNames, name) {
			maps.DeleteFunc(m.ACL.Tokens, func(_ string, t *record.AclToken) bool { return t.Name == name })
			m.markRevoked(name)
		}
	}
	if !slices.Equal(rule.DeniedNames, c.DeniedNames) {
		m.ACL.LoginRules[c.Id] = changed
	}
	m.ACL.Used = true
	res.ModifyIndex = m.ACL.LoginRules[c.Id].ModifyIndex
}

// deleteLoginRule does nothing if there is no such rule.
func (m *Model) deleteLoginRule(name string) {
	if m.ACL.LoginRules[name] == nil {
		return
	}
	delete(m.ACL.LoginRules, name)
	maps.DeleteFunc(m.ACL.Tokens, func(_ string, t *record.AclToken) bool {
		return strings.HasPrefix(t.Name, name+"/")
	})
	m.markRevoked(name + "/")
}

func (m *Model) login(c *command.Acl, res *command.Result) {
	name, _, _ := strings.Cut(c.Name, "/")
	if rule := m.ACL.LoginRules[name]; rule == nil || rule.ModifyIndex != c.RuleIndex {
		res.Code, res.Name = command.Result_ACL_NOT_FOUND, name
		return
	}
	before := maps.Clone(m.ACL.Tokens)
	for _, id := range c.Replaces {
		delete(m.ACL.Tokens, id)
	}
	m.createToken(c, res)
	if res.Code != command.Result_OK {
		m.ACL.Tokens = before
	}
}

// sign gives half of the commands an identity. A few of them have an outdated one. Commands with
// and without an identity state names, also one that a token can have.
func (g *Generator) sign(model *Model, c *Command) {
	r := g.Rand
	c.StatedName = []string{"", "", "ci/shop", "Zoë Li"}[g.variants.IntN(4)]
	if c.Type == command.Type_TYPE_TICK || r.IntN(2) == 0 {
		return
	}
	ids := append(slices.Sorted(maps.Keys(model.ACL.Tokens)), "")
	c.Token = ids[r.IntN(len(ids))]
	c.TokenVersion = model.versionOf(model.ACL.Tokens[c.Token])
	c.Operator = r.IntN(4) == 0
	if r.IntN(50) == 0 {
		c.TokenVersion++
	}
}

// login makes a login, or a change of a login rule. The name of one rule begins with the other.
func (g *Generator) login(model *Model) *command.Acl {
	r := g.Rand
	rule := []string{"ci", "ci-2"}[r.IntN(2)]
	switch p := r.IntN(100); {
	case p < 30:
		set := LoginRule(rule, fmt.Sprint("a", r.IntN(2)), []string{"app", acl.ReadOnly}[r.IntN(2)])
		set.DeniedNames = []string{rule + "/ci", rule + "/shop"}[:g.variants.IntN(3)]
		return set
	case p < 40:
		return &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: rule}
	}
	hash := sha256.Sum256([]byte{0, byte(r.IntN(4))})
	m := &command.Acl{
		Step: command.Acl_LOGIN, Id: g.token(), Name: rule + []string{"/shop", "/ci/shop"}[r.IntN(2)], Sha256: hash[:],
		Policies: model.ACL.LoginRules[rule].GetPolicies(), RuleIndex: model.ACL.LoginRules[rule].GetModifyIndex(),
		Ttl: int64(time.Second) + g.ttl(2), JwtHash: r.Uint64(), ClaimsHash: r.Uint64(),
	}
	if r.IntN(8) == 0 {
		m.RuleIndex--
	}
	for range r.IntN(3) {
		m.Replaces = append(m.Replaces, g.token())
	}
	return m
}
