package client

import (
	"context"
	"net/http"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// The types of login rules.
type (
	// LoginRule says which JWTs get tokens. [wire.LoginRule] describes the fields.
	LoginRule = wire.LoginRule
	// NamedLoginRule is a stored login rule.
	NamedLoginRule = wire.NamedLoginRule
)

// Login exchanges a JWT for an expiring token; ErrUnauthenticated if the rule refuses it. It
// neither uses nor changes the client's own token. With Config.LoginRule a client logs in by
// itself.
func (a ACL) Login(ctx context.Context, rule, jwt string) (Token, error) {
	return a.client.WithToken("").fetch[Token](ctx, (*request)(apicall.LoginRequest(rule, jwt)))
}

// Logout is DeleteToken for the client's own token, and needs no permission. It returns
// ErrForbidden unless the token is from a login. A client with Config.LoginRule logs in again for
// its next call.
func (a ACL) Logout(ctx context.Context) error {
	return a.client.call(ctx, &request{Method: http.MethodDelete, Path: "/acl/self"}, nil)
}

// SetLoginRule creates or replaces a login rule. A change revokes the rule's tokens and ends their
// sessions. A change of only DeniedNames does so only for these names. Setting an equal rule
// changes nothing.
func (a ACL) SetLoginRule(ctx context.Context, name string, rule LoginRule) (NamedLoginRule, error) {
	path, err := aclPath("/acl/login-rules/", name)
	if err != nil {
		return NamedLoginRule{}, err
	}
	return a.client.fetch[NamedLoginRule](ctx, &request{
		Method:   http.MethodPut,
		Path:     path,
		Document: rule,
		Harmless: true,
	})
}

// LoginRules lists the login rules.
func (a ACL) LoginRules(ctx context.Context) ([]NamedLoginRule, error) {
	list, err := a.client.fetch[wire.LoginRuleList](ctx, getRequest("/acl/login-rules"))
	return list.Rules, err
}

// LoginRule reads a login rule; ErrNotFound.
func (a ACL) LoginRule(ctx context.Context, name string) (NamedLoginRule, error) {
	path, err := aclPath("/acl/login-rules/", name)
	if err != nil {
		return NamedLoginRule{}, err
	}
	return a.client.fetch[NamedLoginRule](ctx, getRequest(path))
}

// DeleteLoginRule deletes a login rule, revokes its tokens and ends their sessions.
func (a ACL) DeleteLoginRule(ctx context.Context, name string) error {
	path, err := aclPath("/acl/login-rules/", name)
	if err != nil {
		return err
	}
	return a.client.call(ctx, &request{Method: http.MethodDelete, Path: path}, nil)
}
