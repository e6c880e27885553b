package ui

import (
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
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
		d["LoginRules"], err = tokens.LoginRules(c.Context(), c.Caller())
		if err != nil {
			return err
		}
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
	policy, err := policyOf(c)
	if err != nil {
		return err
	}
	name := c.get("name")
	if replacesUnseen(c, name, policy) {
		return apierror.BadRequest("policy %q exists in a version that this form does not show: copy your input and reload the page", name)
	}
	saved, err := c.ui.svc.Tokens.SetPolicy(c.Context(), c.Caller(), name, policy)
	message := "The policy is saved."
	if len(saved.Warnings) > 0 {
		message += " It allows less than in Consul: " + strings.Join(saved.Warnings, "; ") + "."
	}
	return c.done(err, "/ui/access", message)
}

// policyOf returns the policy in the form, whose rules are Konsul's or Consul's.
func policyOf(c *call) (wire.PolicyRequest, error) {
	policy := wire.PolicyRequest{Description: c.get("description")}
	if c.ui.svc.Tokens.IsConsulRules(c.get("rules")) {
		policy.ConsulRules = c.get("rules")
		return policy, nil
	}
	text, err := decode(c.get("rules"), "json")
	if err != nil {
		return policy, err
	}
	policy.Rules = new(wire.Rules)
	return policy, jsonbody.Unmarshal(text, maxForm, policy.Rules)
}

// replacesUnseen reports whether the form would replace a version of a policy that the user has not
// seen. If that is equal to the form, the form may have been sent again.
func replacesUnseen(c *call, name string, want wire.PolicyRequest) bool {
	have, err := c.ui.svc.Tokens.Policy(c.Context(), c.Caller(), name)
	if err != nil || strconv.FormatUint(have.ModifyIndex, 10) == c.get("cas") {
		return false
	}
	rules, _, _ := c.ui.svc.Tokens.RulesOf(want) // invalid rules differ from the stored ones
	return !reflect.DeepEqual(have.Rules, rules) || have.Description != want.Description
}

func createToken(c *call) error {
	in := wire.TokenRequest{Name: c.get("name"), Description: c.get("description"), Policies: strings.Fields(c.get("policies")), ExpiresIn: c.get("ttl")}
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
