package v1

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/admission"

	"github.com/neogan74/konsul/api"
)

// token is a token as Consul writes it. A policy's name is also its id.
type token struct {
	AccessorID, SecretID, Description string
	Policies                          []policyLink
	Local                             bool
	ExpirationTime                    *time.Time `json:",omitempty"`
	CreateIndex, ModifyIndex          uint64
}

// hiddenSecret is what Consul sends in place of a secret that the caller may not read.
const hiddenSecret = "<hidden>"

type policyLink struct{ ID, Name string }

// requireACL returns the error by which clients recognize that tokens are off.
func (c serverCall) requireACL() error {
	if c.svc.Config().ACL {
		return nil
	}
	return api.Fail(http.StatusUnauthorized, "bad_request", "ACL support disabled")
}

func (c serverCall) sendToken(t wire.Token) error {
	out := token{
		AccessorID:  t.ID,
		SecretID:    t.Secret,
		Description: t.Description,
		Policies:    []policyLink{},
		CreateIndex: t.CreateIndex,
		ModifyIndex: t.ModifyIndex,
	}
	for _, name := range t.Policies {
		out.Policies = append(out.Policies, policyLink{name, name})
	}
	if t.ExpiresIn != nil {
		out.ExpirationTime = new(time.Now().Add(time.Duration(*t.ExpiresIn)).UTC())
	}
	return c.reply(out)
}

// aclSelf is GET /v1/acl/token/self.
func (c serverCall) aclSelf() error {
	if err := c.requireACL(); err != nil {
		return err
	}
	self, err := c.svc.Tokens.Self(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	c.describe(c.svc.Published())
	// A host agent sends its default token in X-Konsul-Token, and relays the response to a caller
	// that must not get the secret. Consul's clients do not use that header.
	self.Secret = hiddenSecret
	if c.HTTP().Header.Get("X-Konsul-Token") == "" {
		self.Secret = secretOf(c.HTTP())
	}
	return c.sendToken(self.Token)
}

// aclBootstrap is PUT /v1/acl/bootstrap.
func (c serverCall) aclBootstrap() error {
	if err := c.requireACL(); err != nil {
		return err
	}
	var in struct{ BootstrapSecret string }
	if err := c.decode("request", admission.SmallSize, &in); err != nil {
		return err
	}
	if in.BootstrapSecret != "" {
		return refuse("BootstrapSecret is not supported: secrets are random; " +
			"acl.bootstrap_token_file sets that of the first token")
	}
	t, err := c.svc.Tokens.Bootstrap(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	return c.sendToken(t)
}
