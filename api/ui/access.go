package ui

import (
	"encoding/json"
	"net/http"
	"net/url"
	"reflect"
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
	if c.params.Has("new") && hasOtherRules(c, target, rules) {
		return refuse("policy %q exists: edit it, or choose another name", c.get("name"))
	}
	policy := data{"description": c.get("description"), "rules": json.RawMessage(rules)}
	return c.done(c.askJSON(http.MethodPut, target, policy, nil), "/ui/access", "The policy is saved.")
}

// hasOtherRules reports whether a policy exists and differs. With equal rules, the form may have been sent again.
func hasOtherRules(c *call, target string, rules []byte) bool {
	var have, want client.Policy
	return c.ask(http.MethodGet, target, nil, &have) == nil && (json.Unmarshal(rules, &want.Rules) != nil || !reflect.DeepEqual(have.Rules, want.Rules))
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
