package ui

import (
	"errors"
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
		d["Tokens"] = c.paginateSlice(all, d)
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
	check := wire.AccessCheck{
		Token:    c.get("token"),
		Resource: c.get("resource"),
		Name:     c.get("name"),
		Level:    wire.Level(c.get("level")),
	}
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
	old, err := c.ui.svc.Tokens.Policy(c.Context(), c.Caller(), name)
	refusal, ok := errors.AsType[*apierror.Error](err)
	isNew := ok && refusal.Code == "policy_not_found"
	if err != nil && !isNew {
		return err
	}
	// A policy that equals the form is not replaced: the form may have been sent again.
	replaces := !isNew && !equalsForm(c, old, policy)
	if replaces && strconv.FormatUint(old.ModifyIndex, 10) != c.get("cas") {
		return apierror.BadRequest("policy %q exists in a version that this form does not show: "+
			"copy your input and reload the page", name)
	}
	saved, err := c.ui.svc.Tokens.SetPolicy(c.Context(), c.Caller(), name, policy)
	message := "The policy is saved."
	if len(saved.Warnings) > 0 {
		message += " It allows less than in Consul: " + strings.Join(saved.Warnings, "; ") + "."
	}
	if replaces {
		message += oldRules(old)
	}
	return c.done(err, "access", message)
}

// oldRules continues the message about a replaced or deleted policy, which has no history.
func oldRules(old wire.Policy) string {
	text, _ := indented(old.Rules) // rules have only strings
	return " Its old rules were:\n" + text
}

// maxRules bounds the rules in the form, in bytes, because a translation takes up to 200 times
// their size. It allows for the largest policy with indentation.
const maxRules = 128 << 10

// policyOf returns the policy in the form, whose rules are Konsul's or Consul's.
func policyOf(c *call) (wire.PolicyRequest, error) {
	policy := wire.PolicyRequest{Description: c.get("description")}
	if len(c.get("rules")) > maxRules {
		return policy, apierror.TooLarge("rules", maxRules)
	}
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

func equalsForm(c *call, have wire.Policy, want wire.PolicyRequest) bool {
	rules, _, _ := c.ui.svc.Tokens.RulesOf(want) // invalid rules differ from the stored ones
	return reflect.DeepEqual(have.Rules, rules) && have.Description == want.Description
}

func createToken(c *call) error {
	in := wire.TokenRequest{
		Name:        c.get("name"),
		Description: c.get("description"),
		Policies:    strings.Fields(c.get("policies")),
		ExpiresIn:   c.get("ttl"),
	}
	token, err := c.ui.svc.Tokens.Create(c.Context(), c.Caller(), in)
	if err != nil {
		return err
	}
	return c.render(http.StatusOK, "secret", data{"Token": token})
}

func deletePolicy(c *call) error {
	old, err := c.ui.svc.Tokens.Policy(c.Context(), c.Caller(), c.get("id"))
	if err != nil {
		return err
	}
	err = c.ui.svc.Tokens.DeletePolicy(c.Context(), c.Caller(), old.Name)
	return c.done(err, "access", "The policy is deleted."+oldRules(old))
}

func deleteToken(c *call) error {
	return c.done(c.ui.svc.Tokens.Delete(c.Context(), c.Caller(), c.get("id")), "access", "The token is deleted.")
}
