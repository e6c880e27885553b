package apitest

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login/logintest"
)

// Token makes a token with these rules, in JSON, which lives for ttl (0 = no expiry). It returns
// its secret and its id, which is also the name of its policy.
func (l *Local) Token(t testing.TB, rules string, ttl time.Duration) (secret, id string) {
	t.Helper()
	secret, hash := acl.NewSecret()
	id = rand.Text()
	l.SetPolicy(t, id, rules)
	l.ChangeACL(t, &command.Acl{
		Step:     command.Acl_CREATE_TOKEN,
		Id:       id,
		Policies: []string{id},
		Sha256:   hash[:],
		Ttl:      int64(ttl),
	})
	return secret, id
}

// SetPolicy sets the rules of a policy.
func (l *Local) SetPolicy(t testing.TB, name, rules string) {
	t.Helper()
	l.ChangeACL(t, &command.Acl{Step: command.Acl_SET_POLICY, Id: name, Rules: rules})
}

// ChangeACL applies a change of tokens and policies.
func (l *Local) ChangeACL(t testing.TB, m *command.Acl) {
	t.Helper()
	if err := command.Validate(command.Type_TYPE_ACL, m); err != nil {
		t.Fatal(err)
	}
	if res := l.Apply0(m, command.Type_TYPE_ACL); res.Code != command.Result_OK {
		t.Fatalf("%v: %v", m.Step, res)
	}
}

// LoginRule returns the rule of an issuer as the API takes it.
func LoginRule(issuer *logintest.Issuer, policies ...string) wire.LoginRule {
	r := issuer.Rule()
	return wire.LoginRule{
		Issuer:   r.Issuer,
		Keys:     r.Keys,
		CA:       r.CA,
		Audience: r.Audience,
		Claims:   r.Claims,
		Policies: policies,
	}
}
