package tokens

import (
	"context"
	"errors"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Self returns the caller's token and the rules of its policies. It needs any valid token.
func (t *Tokens) Self(ctx context.Context, c *request.Caller) (wire.Self, error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.AnyToken); err != nil {
		return wire.Self{}, err
	}
	state, err := request.Tokens(t.backend, c)
	if err != nil {
		return wire.Self{}, err
	}
	self := wire.Self{Token: t.describe(c.Identity().Token), Rules: map[string]wire.Rules{}}
	for _, name := range self.Policies {
		if p := state.Policy(name); p != nil {
			self.Rules[name] = describeRules(p.Rules)
		}
	}
	return self, nil
}

// Check reports whether a token has a permission, and which rule decides. Any valid token may check
// itself. A check of another token needs acl: read. Errors: token_not_found.
func (t *Tokens) Check(ctx context.Context, c *request.Caller, in wire.AccessCheck) (wire.AccessDecision, error) {
	if err := request.RequireToken(ctx, t.backend, c, permission.AnyToken); err != nil {
		return wire.AccessDecision{}, err
	}
	p, err := parsePermission(in)
	if err != nil {
		return wire.AccessDecision{}, err
	}
	state, err := request.Tokens(t.backend, c)
	if err != nil {
		return wire.AccessDecision{}, err
	}
	who := c.Identity()
	if in.Token != "" && in.Token != who.Token.ID {
		state, err = t.newest(ctx, c, acl.Read)
		if err != nil {
			return wire.AccessDecision{}, err
		}
		who = state.Of(in.Token)
		if who == nil {
			return wire.AccessDecision{}, apierror.NoToken(in.Token)
		}
	}
	return wire.AccessDecision{
		Allowed: p.MetBy(who),
		Because: state.Explain(who.Token.Policies, p.Resource(), in.Name),
	}, nil
}

func parsePermission(in wire.AccessCheck) (permission.Permission, error) {
	resource, err := acl.ParseResource(in.Resource)
	if err != nil {
		return permission.Permission{}, apierror.BadRequest("%s", err)
	}
	level, err := acl.ParseLevel(string(in.Level))
	switch {
	case err != nil:
		return permission.Permission{}, apierror.BadRequest("%s", err)
	case resource.Named() != (in.Name != ""):
		return permission.Permission{}, apierror.BadRequest("keys, services, events, agents, nodes, " +
			"node_sessions and hosts need a name, and the other resources have none")
	case resource.Named():
		return permission.OnNamed(resource, level).For([]byte(in.Name)), nil
	}
	return permission.On(resource, level), nil
}

// Access returns the rules that apply to the caller, so that a host agent can authorize it. Anyone
// may call it. Errors: unauthenticated.
func (t *Tokens) Access(ctx context.Context, c *request.Caller) (wire.Access, error) {
	if !t.backend.Config().ACL {
		all, _ := acl.BuiltIn(acl.Management)
		return wire.Access{Rules: []wire.Rules{describeRules(all)}}, nil
	}
	if err := t.backend.Readable(); err != nil {
		return wire.Access{}, err
	}
	if err := request.RequireToken(ctx, t.backend, c, permission.Open); err != nil {
		return wire.Access{}, err
	}
	state, err := request.Tokens(t.backend, c)
	if err != nil {
		return wire.Access{}, err
	}
	out := wire.Access{Enabled: true, Token: c.Identity().ID(), Name: c.Name(), Rules: []wire.Rules{}}
	policies := []string{acl.Anonymous}
	if token := c.Identity().Token; token != nil {
		policies, out.ExpiresIn = token.Policies, t.describe(token).ExpiresIn
	}
	for _, name := range policies {
		if p := state.Policy(name); p != nil {
			out.Rules = append(out.Rules, describeRules(p.Rules))
		}
	}
	return out, request.AcquireWorkerUnlessWrite(c)
}

// RefuseUnknown returns an error only if the request has a secret that is certainly invalid. It is
// for routes that need no token, on which Caller.Authorize refuses none.
func (t *Tokens) RefuseUnknown(ctx context.Context, c *request.Caller) error {
	if !t.backend.Config().ACL {
		return nil
	}
	err := request.Identify(ctx, t.backend, c, c.Origin().Secret())
	if errors.Is(err, apierror.ErrUnknownToken) {
		return err
	}
	return nil
}
