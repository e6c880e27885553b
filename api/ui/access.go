package ui

import (
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/api/internal/jsonbody"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

func accessPage(c *call) error {
	tokens := c.ui.svc.Tokens
	self, err := tokens.Self(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	d := data{"Rules": self.Rules}
	if c.Caller().Allows(permission.On(acl.ACL, acl.Read)) {
		all, err := tokens.List(c.Context(), c.Caller())
		if err != nil {
			return err
		}
		d["Tokens"] = paginateSlice(c, all, d)
		d["Policies"], err = tokens.Policies(c.Context(), c.Caller())
		if err != nil {
			return err
		}
	}
	return c.page("access", "Access", d)
}

// expiry describes the remaining lifetime of a token.
func expiry(left *wire.Duration) string {
	switch {
	case left == nil:
		return "never"
	case *left == 0:
		return "expired"
	}
	return "in " + round(time.Duration(*left))
}

func checkAccess(c *call) error {
	check := wire.AccessCheck{Token: c.get("token"), Resource: c.get("resource"), Name: c.get("name"), Level: wire.Level(c.get("level"))}
	decision, err := c.ui.svc.Tokens.Check(c.Context(), c.Caller(), check)
	if err != nil {
		return err
	}
	return c.render(http.StatusOK, "decision", data{"Decision": decision})
}

func setPolicy(c *call) error {
	text, err := decode(c.get("rules"), "json")
	if err != nil {
		return err
	}
	name := c.get("name")
	policy := wire.PolicyRequest{Description: c.get("description"), Rules: new(wire.Rules)}
	if err := jsonbody.Unmarshal(text, maxForm, policy.Rules); err != nil {
		return err
	}
	if replacesUnseen(c, name, policy) {
		return apierror.BadRequest("policy %q exists in a version that this form does not show: copy your input and reload the page", name)
	}
	_, err = c.ui.svc.Tokens.SetPolicy(c.Context(), c.Caller(), name, policy)
	return c.done(err, "/ui/access", "The policy is saved.")
}

// replacesUnseen reports whether the form would replace a version of a policy that the user has not
// seen. If that is equal to the form, the form may have been sent again.
func replacesUnseen(c *call, name string, want wire.PolicyRequest) bool {
	have, err := c.ui.svc.Tokens.Policy(c.Context(), c.Caller(), name)
	if err != nil || strconv.FormatUint(have.ModifyIndex, 10) == c.get("cas") {
		return false
	}
	return !reflect.DeepEqual(have.Rules, *want.Rules) || have.Description != want.Description
}

func createToken(c *call) error {
	in := wire.TokenRequest{Description: c.get("description"), Policies: strings.Fields(c.get("policies")), ExpiresIn: c.get("ttl")}
	token, err := c.ui.svc.Tokens.Create(c.Context(), c.Caller(), in)
	if err != nil {
		return err
	}
	return c.render(http.StatusOK, "secret", data{"Token": token})
}

func deletePolicy(c *call) error {
	return c.done(c.ui.svc.Tokens.DeletePolicy(c.Context(), c.Caller(), c.get("id")), "/ui/access", "The policy is deleted.")
}

func deleteToken(c *call) error {
	return c.done(c.ui.svc.Tokens.Delete(c.Context(), c.Caller(), c.get("id")), "/ui/access", "The token is deleted.")
}
