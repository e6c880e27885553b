package tokens

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// maxLogins bounds the logins that a node proposes at the same time. They do not see each other's
// tokens, so they can exceed the limits of login.Replaced by this number.
const maxLogins = 4

// Login exchanges a JWT for a token that expires. Anyone may call it. Errors: unauthenticated,
// issuer_unavailable.
func (t *Tokens) Login(ctx context.Context, c *request.Caller, in wire.LoginRequest) (wire.Token, error) {
	if err := apierror.CheckName("rule", in.Rule); err != nil {
		return wire.Token{}, err
	}
	c.AddSubject([]byte(in.Rule))
	state, err := request.NewestTokens(ctx, t.backend, c)
	if err != nil {
		return wire.Token{}, err
	}
	rule := state.LoginRule(in.Rule)
	if rule == nil {
		return wire.Token{}, apierror.New("unauthenticated", "there is no login rule %s", in.Rule)
	}
	token, err := t.verify(ctx, c, rule, strings.TrimSpace(in.JWT))
	if err != nil {
		return wire.Token{}, err
	}
	if slices.Contains(rule.DeniedNames, token.Name) {
		reason := fmt.Errorf("denied_names has the name %s", token.Name)
		request.NoteReason(c, reason)
		return wire.Token{}, apierror.New("unauthenticated", "login rule %s refuses the JWT: %s", rule.Name, reason)
	}
	return t.createForLogin(ctx, c, rule, token)
}

// verify checks one JWT at a time. Otherwise a flood of forged JWTs would take all processors from
// Raft, and the leader would step down. The wait for an issuer holds up no other JWT.
func (t *Tokens) verify(ctx context.Context, c *request.Caller, rule *acl.LoginRule, jwt string) (*acl.Token, error) {
	slot, err := t.await(ctx, t.verifying, c.Tenant())
	if err != nil {
		return nil, err
	}
	defer func() { t.verifying.Release(slot) }()
	grant, err := t.verifier.Verify(ctx, rule, jwt, func(fetch func()) (err error) {
		t.verifying.Release(slot)
		fetch()
		slot, err = t.await(ctx, t.verifying, c.Tenant())
		return err
	})
	if err == nil {
		err = command.CheckTokenName(grant.Name)
	}
	if err == nil {
		request.NoteClaims(c, grant.Claims)
		return grant.Token, nil
	}
	if errors.Is(err, errLoginsAhead) {
		return nil, err
	}
	request.NoteReason(c, err)
	if errors.Is(err, login.ErrUnavailable) {
		text := fmt.Sprintf("login rule %s: %v; existing tokens stay valid", rule.Name, err)
		return nil, &apierror.Error{Code: "issuer_unavailable", Text: text, RetryAfter: apierror.RetrySoon}
	}
	refusal := apierror.New("unauthenticated", "login rule %s refuses the JWT: %.500s", rule.Name, err)
	if errors.Is(err, login.ErrKeyMayBeNew) {
		refusal.RetryAfter = int(login.FetchEvery.Seconds())
	}
	return nil, refusal
}

var errLoginsAhead = apierror.Overloaded("other logins were ahead until the time limit; try again")

// await waits for a slot in a pool. The caller may release the result even after an error.
func (t *Tokens) await(ctx context.Context, pool *fair.Pool, tenant fair.Tenant) (*fair.Reservation, error) {
	ctx, cancel := context.WithTimeout(ctx, t.backend.Config().WriteTimeout)
	defer cancel()
	slot := &fair.Reservation{Tenant: tenant}
	if err := pool.Wait(ctx, slot); err != nil {
		return slot, errLoginsAhead
	}
	return slot, nil
}

func (t *Tokens) createForLogin(
	ctx context.Context, c *request.Caller, rule *acl.LoginRule, token *acl.Token,
) (wire.Token, error) {
	tenant := fair.Tenant{Group: token.Name, Member: strconv.FormatUint(token.JWTHash, 36)}
	slot, err := t.await(ctx, t.proposing, tenant)
	if err != nil {
		return wire.Token{}, err
	}
	defer t.proposing.Release(slot)
	state, err := request.NewestTokens(ctx, t.backend, c)
	if err != nil {
		return wire.Token{}, err
	}
	return t.create(ctx, c, &command.Acl{
		Step:        command.Acl_LOGIN,
		Id:          newTokenID(),
		Name:        token.Name,
		Description: command.CutText(token.Description, command.MaxDescriptionLen),
		Policies:    token.Policies,
		Ttl:         int64(rule.Lifetime),
		RuleIndex:   rule.ModifyIndex,
		JwtHash:     token.JWTHash,
		ClaimsHash:  token.ClaimsHash,
		Replaces:    login.Replaced(state, token),
	})
}

// SetLoginRule creates or replaces a login rule. If that changes the rule, its tokens are revoked.
// A change of only the denied names revokes only these. It needs acl: write. Errors:
// policy_not_found, limit_reached, too_large.
func (t *Tokens) SetLoginRule(
	ctx context.Context, c *request.Caller, name string, in wire.LoginRule,
) (wire.NamedLoginRule, error) {
	rule := &acl.LoginRule{
		Name: name, Issuer: in.Issuer, Keys: in.Keys, CA: in.CA, Audience: in.Audience, Claims: in.Claims,
		NameClaim: cmp.Or(in.NameClaim, "sub"),
		Policies:  slices.Compact(slices.Sorted(slices.Values(in.Policies))), // another order is no change
		Lifetime:  cmp.Or(time.Duration(in.Lifetime), time.Hour),
	}
	rule.DeniedNames = slices.Compact(slices.Sorted(slices.Values(in.DeniedNames)))
	if err := login.CheckRule(rule); err != nil {
		return wire.NamedLoginRule{}, apierror.BadRequest("%s", err)
	}
	text, err := json.Marshal(rule)
	if err != nil {
		return wire.NamedLoginRule{}, fmt.Errorf("encoding the login rule: %w", err)
	}
	res, err := t.changeACL(ctx, c, "rule name", &command.Acl{
		Step:        command.Acl_SET_LOGIN_RULE,
		Id:          name,
		Rules:       string(text),
		Policies:    rule.Policies,
		DeniedNames: rule.DeniedNames,
	})
	if err != nil {
		return wire.NamedLoginRule{}, err
	}
	rule.ModifyIndex = res.ModifyIndex
	return describeLoginRule(rule), nil
}

// DeleteLoginRule deletes a login rule, and revokes its tokens. It needs acl: write. Errors:
// login_rule_not_found.
func (t *Tokens) DeleteLoginRule(ctx context.Context, c *request.Caller, name string) error {
	_, err := t.changeACL(ctx, c, "rule name", &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: name})
	request.LogChange(c, err, "login rule deleted on request", "name", name)
	return err
}

// LoginRule returns one login rule. It needs acl: read. Errors: login_rule_not_found.
func (t *Tokens) LoginRule(ctx context.Context, c *request.Caller, name string) (wire.NamedLoginRule, error) {
	state, err := t.newest(ctx, c, acl.Read)
	if err := cmp.Or(err, apierror.CheckName("rule name", name)); err != nil {
		return wire.NamedLoginRule{}, err
	}
	if state.LoginRule(name) == nil {
		return wire.NamedLoginRule{}, apierror.NoLoginRule(name)
	}
	return describeLoginRule(state.LoginRule(name)), nil
}

// LoginRules returns all login rules, sorted by name. It needs acl: read.
func (t *Tokens) LoginRules(ctx context.Context, c *request.Caller) ([]wire.NamedLoginRule, error) {
	state, err := t.newest(ctx, c, acl.Read)
	if err != nil {
		return nil, err
	}
	var list []wire.NamedLoginRule
	for rule := range state.LoginRules() {
		list = append(list, describeLoginRule(rule))
	}
	return list, nil
}

func describeLoginRule(r *acl.LoginRule) wire.NamedLoginRule {
	rule := wire.LoginRule{
		Issuer: r.Issuer, Keys: r.Keys, CA: r.CA, Audience: r.Audience, Claims: r.Claims,
		NameClaim: r.NameClaim, DeniedNames: r.DeniedNames, Policies: r.Policies, Lifetime: wire.Duration(r.Lifetime),
	}
	return wire.NamedLoginRule{
		Name: r.Name, LoginRule: rule,
		ModifyIndex: r.ModifyIndex, LastChange: wire.LastChange(r.LastChange),
	}
}
