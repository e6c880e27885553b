package service

import (
	"context"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

// requireToken is require for a permission that needs a token even while tokens are off. It
// identifies the caller if the route has not.
func (c *Caller) requireToken(ctx context.Context, p Permission) error {
	if c.tokens == nil {
		if err := c.confirmTokens(ctx); err != nil {
			return err
		}
		if err := c.identify(ctx, c.origin.Secret()); err != nil {
			return err
		}
	}
	return c.require(p)
}

// Authenticate makes the token with a secret the caller's, and returns its id. Anyone may call it.
// It needs no leader if this node has the token. Errors: unauthenticated.
func (t *Tokens) Authenticate(ctx context.Context, c *Caller, secret string) (id string, err error) {
	if c.authenticate(secret) != nil {
		if err := t.s.node.Readable(); err != nil {
			return "", err // the tokens are part of the missing state
		}
		if err := c.identify(ctx, secret); err != nil {
			return "", err
		}
	}
	if err := c.require(AnyToken); err != nil {
		return "", err
	}
	return c.who.Token.ID, nil
}

// Self returns the caller's token and the rules of its policies. It needs any valid token.
func (t *Tokens) Self(ctx context.Context, c *Caller) (wire.Self, error) {
	if err := c.requireToken(ctx, AnyToken); err != nil {
		return wire.Self{}, err
	}
	self := wire.Self{Token: t.describe(c.who.Token), Rules: map[string]wire.Rules{}}
	for _, name := range self.Policies {
		if p := c.tokens.Policy(name); p != nil {
			self.Rules[name] = describeRules(p.Rules)
		}
	}
	return self, nil
}

// Check reports whether a token has a permission, and which rule decides. Any valid token may check
// itself. A check of another token needs acl: read. Errors: token_not_found.
func (t *Tokens) Check(ctx context.Context, c *Caller, in wire.AccessCheck) (wire.AccessDecision, error) {
	if err := c.requireToken(ctx, AnyToken); err != nil {
		return wire.AccessDecision{}, err
	}
	p, err := parsePermission(in)
	if err != nil {
		return wire.AccessDecision{}, err
	}
	who, state := c.who, c.tokens
	if in.Token != "" && in.Token != who.Token.ID {
		state, err = t.newest(ctx, c, acl.Read)
		if err != nil {
			return wire.AccessDecision{}, err
		}
		if state.Tokens[in.Token] == nil {
			return wire.AccessDecision{}, noToken(in.Token)
		}
		who = state.Of(state.Tokens[in.Token])
	}
	return wire.AccessDecision{Allowed: p.metBy(who), Because: state.Explain(who.Token.Policies, p.of[0], in.Name)}, nil
}

func parsePermission(in wire.AccessCheck) (Permission, error) {
	resource, err := acl.ParseResource(in.Resource)
	if err != nil {
		return Permission{}, BadRequest("%s", err)
	}
	level, err := acl.ParseLevel(string(in.Level))
	switch {
	case err != nil:
		return Permission{}, BadRequest("%s", err)
	case resource.Named() != (in.Name != ""):
		return Permission{}, BadRequest("keys, services and hosts need a name, and the other resources have none")
	case resource.Named():
		return OnNamed(resource, level).For([]byte(in.Name)), nil
	}
	return On(resource, level), nil
}

// Access returns the rules that apply to the caller, so that a host agent can authorize it. Anyone
// may call it. Errors: unauthenticated.
func (t *Tokens) Access(ctx context.Context, c *Caller) (wire.Access, error) {
	if !t.s.cfg.ACL {
		all, _ := acl.BuiltIn(acl.Management)
		return wire.Access{Rules: []wire.Rules{describeRules(all)}}, nil
	}
	if err := t.s.node.Readable(); err != nil {
		return wire.Access{}, err
	}
	if err := c.requireToken(ctx, Open); err != nil {
		return wire.Access{}, err
	}
	out, policies := wire.Access{Enabled: true, Token: c.who.ID(), Rules: []wire.Rules{}}, []string{acl.Anonymous}
	if c.who.Token != nil {
		policies = c.who.Token.Policies
	}
	for _, name := range policies {
		if p := c.tokens.Policy(name); p != nil {
			out.Rules = append(out.Rules, describeRules(p.Rules))
		}
	}
	return out, c.takeTurnUnlessWrite()
}
