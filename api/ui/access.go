package ui

import (
	"encoding/json"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/client"
)

func accessPage(c *call) error {
	var self struct{ Rules map[string]client.Rules }
	if err := c.ask(http.MethodGet, "/acl/self", nil, &self); err != nil {
		return err
	}
	var all struct {
		Tokens   []client.Token
		Policies []client.Policy
	}
	err := c.ask(http.MethodGet, "/acl/tokens", nil, &all)
	if err == nil {
		err = c.ask(http.MethodGet, "/acl/policies", nil, &all)
	}
	if err != nil && !hasStatus(err, http.StatusForbidden) {
		return err
	}
	d := data{"Rules": self.Rules, "Policies": all.Policies}
	d["Tokens"] = paginate(c, all.Tokens, d)
	return c.page("access", "Access", d)
}

func checkAccess(c *call) error {
	var decision client.AccessDecision
	check := data{"token": c.get("token"), "resource": c.get("resource"), "name": c.get("name"), "level": c.get("level")}
	if err := c.askJSON(http.MethodPost, "/acl/check", check, &decision); err != nil {
		return err
	}
	return c.render(http.StatusOK, "decision", data{"Decision": decision})
}

func setPolicy(c *call) error {
	rules, err := decode(c.get("rules"), "json")
	if err != nil {
		return err
	}
	target := "/acl/policies/" + url.PathEscape(c.get("name"))
	if replacesUnseen(c, target, rules) {
		return refuse("policy %q exists in a version that this form does not show: copy your input and reload the page", c.get("name"))
	}
	policy := data{"description": c.get("description"), "rules": json.RawMessage(rules)}
	return c.done(c.askJSON(http.MethodPut, target, policy, nil), "/ui/access", "The policy is saved.")
}

// replacesUnseen reports whether the form would replace a version of a policy that the user has not seen. If that is
// equal to the form, the form may have been sent again.
func replacesUnseen(c *call, target string, rules []byte) bool {
	var have, want client.Policy
	if c.ask(http.MethodGet, target, nil, &have) != nil || strconv.FormatUint(have.ModifyIndex, 10) == cas(c) {
		return false
	}
	return json.Unmarshal(rules, &want.Rules) != nil || !reflect.DeepEqual(have.Rules, want.Rules) || have.Description != c.get("description")
}

func createToken(c *call) error {
	spec := data{"description": c.get("description"), "policies": strings.Fields(c.get("policies"))}
	if ttl := c.get("ttl"); ttl != "" {
		spec["expires_in"] = ttl
	}
	var token client.Token
	if err := c.askJSON(http.MethodPost, "/acl/tokens", spec, &token); err != nil {
		return err
	}
	return c.render(http.StatusOK, "secret", data{"Token": token})
}

func deleteACL(collection, what string) func(*call) error {
	return func(c *call) error {
		err := c.ask(http.MethodDelete, "/acl/"+collection+"/"+url.PathEscape(c.get("id")), nil, nil)
		return c.done(err, "/ui/access", "The "+what+" is deleted.")
	}
}
