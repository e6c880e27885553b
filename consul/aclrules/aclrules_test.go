package aclrules_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/internal/security/acl"
)

var examples = []struct{ text, rules, warning string }{
	{
		text:  `key_prefix "app" { policy = "write" } key "app/" { policy = "list" }`,
		rules: `{"keys":{"prefix:app":"write","key:app/":"read"}}`,
	},
	{text: "# all: keys\n/* x */ KEY_PREFIX \"\" {\r\n Policy = \"READ\" }", rules: `{"keys":{"":"read"}}`},
	{
		text:  `{"key_prefix":{"a/":{"policy":"read"}},"operator":"read"}`,
		rules: `{"keys":{"a/":"read"},"cluster":"read"}`,
	},
	{text: `{"key":[{"a*":[{"policy":"deny"}]}]}`, rules: `{"keys":{"key:a*":"deny"}}`},
	{
		text:  `"key" = { "prefix:" = { policy = "read" } "" { policy = "write" } }`,
		rules: `{"keys":{"key:prefix:":"read","key:":"write"}}`,
	},
	{
		text:    `service web { policy = "write" intentions = "read" }`,
		rules:   `{"services":{"web":"write"},"nodes":{"":"list"}}`,
		warning: "no service mesh",
	},
	{text: `service "a/b" { policy = "write" }`, rules: `{}`, warning: "no slash"},
	{text: `node "app1" { policy = "write" }`, rules: `{"nodes":{"app1":"write"}}`, warning: "/v1/catalog"},
	{text: `session "app1" { policy = "write" }`, rules: `{"node_sessions":{"app1":"write"}}`},
	{text: `session_prefix "db" { policy = "read" }`, rules: `{"node_sessions":{"prefix:db":"read"}}`},
	{text: `acl = "WRITE" operator = "Deny"`, rules: `{"cluster":"deny"}`, warning: "acl: it has no effect"},
	{text: `key "a" { policy = "Write" }`, rules: `{"keys":{"a":"read"}}`, warning: "lower case"},
	{
		text:    `node_prefix "" { policy = "write" } node "a" { policy = "read" }`,
		rules:   `{"nodes":{"":"write","a":"read"}}`,
		warning: "excludes some nodes",
	},
	{text: `acl = "write" mesh = "deny" keyring = ""`, rules: `{"acl":"write","data":"write"}`},
	{
		text:    `acl = "read" query_prefix "" { policy = "read" }`,
		rules:   `{"acl":"read"}`,
		warning: `query_prefix "": it has no effect`,
	},
}

func TestTranslate(t *testing.T) {
	for _, example := range examples {
		require.True(t, aclrules.Recognize(example.text), example.text)
		p, err := aclrules.Translate("rules", example.text)
		require.NoError(t, err, example.text)
		require.NoError(t, p.Mistake)
		rules, _ := json.Marshal(p.Rules)
		require.JSONEq(t, example.rules, string(rules))
		require.Equal(t, example.warning == "", p.Warnings == nil, example.text)
		require.Contains(t, strings.Join(p.Warnings, "\n"), example.warning)
	}
}

func TestKonsulsRulesAreNotTakenForConsuls(t *testing.T) {
	for _, text := range []string{
		"", `keys: {"a=b": read}`, "# key \"a\" {\nkeys : {a: read}", `{keys: {a: read}}`, `{"acl":"write"}`,
		`"keys": {a: read}`, `{"keys":`,
	} {
		require.False(t, aclrules.Recognize(text), text)
	}
}

func TestRulesThatCouldAllowMoreAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"\nkey \"a\" { policy = \"denny\" }":                     `rules:2: the policy of key "a" must be`,
		`service "a" { policy = "list" }`:                        "must be",
		`key "a" { polcy = "deny" }`:                             "one policy",
		`key "a" { policy = "deny" policy = "write" }`:           "one policy",
		`key_prefix { policy = "deny" }`:                         "one policy",
		`key_prefix "a/*" { policy = "deny" }`:                   "no wildcard",
		`key_prefix = "deny"`:                                    "must be an object",
		`key "\xff" { policy = "deny" }`:                         "not UTF-8",
		`acl = "write" acl = ""`:                                 "twice",
		`acl = "write" acl = "read"`:                             "twice",
		`namespace "default" { key "a" { policy = "deny" } }`:    "no namespaces",
		`key "a" { policy = "write" sentinel { code = "main" }}`: "Sentinel",
		`key "a" { policy = "deny"`:                              "not closed",
	} {
		_, err := aclrules.Translate("rules", text)
		require.ErrorContains(t, err, want, text)
	}
}

// consulRule and consulLevel are Consul's decision as its documentation describes it: an exact name
// wins, then the longest prefix, then the first of deny, write and read.
type consulRule struct{ kind, suffix, name, level string }

func consulLevel(rules []consulRule, kind, name string) acl.Level {
	best, level := -1, acl.Deny
	for _, r := range rules {
		rank := 10*len(r.name) + slices.Index([]string{"read", "write", "deny"}, r.level)
		matches := strings.HasPrefix(name, r.name)
		if r.suffix == "" {
			rank += 1000
			matches = name == r.name
		}
		if r.kind == kind && matches && rank > best {
			best = rank
			level, _ = acl.ParseLevel(r.level)
		}
	}
	return level
}

// Each policy is translated alone, and the decisions are those of several together.
func TestNoCombinationOfPoliciesAllowsMoreThanInConsul(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	names := []string{"a", "ab", "abc", "b", "a*b", "key:a", "prefix:"}
	exact := map[acl.Resource]string{
		acl.Keys:         "key",
		acl.Services:     "service",
		acl.Events:       "event",
		acl.Agents:       "agent",
		acl.Nodes:        "node",
		acl.Hosts:        "node",
		acl.NodeSessions: "session",
	}
	for range 2000 {
		var rules []consulRule
		var policies []acl.Rules
		kinds := []string{pick("key", "event", "agent", "session"), pick("service", "session"), "node"}
		for range 3 {
			text := ""
			for range r.IntN(4) {
				rule := consulRule{
					pick(kinds...), pick("", "_prefix", "_prefix"), pick("", pick(names...)),
					pick("read", "write", "deny"),
				}
				rules = append(rules, rule)
				text += fmt.Sprintf("%s%s %q { policy = %q }\n", rule.kind, rule.suffix, rule.name, rule.level)
			}
			p, err := aclrules.Translate("rules", text)
			require.NoError(t, err)
			policies = append(policies, p.Rules)
		}
		konsul := acl.Combine(policies...)
		for _, name := range append(names, "other") {
			check := func(what any, holds bool) {
				if !holds {
					t.Fatalf("seed %d: wrong decision on %v for %q with the rules %q", seed, what, name, rules)
				}
			}
			for _, level := range []acl.Level{acl.Read, acl.Write} {
				consul := func(kind string) bool { return consulLevel(rules, kind, name) >= level }
				for resource, kind := range exact {
					check(resource, konsul.AllowsName(resource, []byte(name), level) == consul(kind))
				}
				check(acl.Checks, !konsul.Allows(acl.Checks, level) || consul("node"))
				check(acl.Sessions, !konsul.Allows(acl.Sessions, level) || consul("session"))
			}
			findsAll := konsul.AllowsAny(acl.Services, nil, acl.Read) && !konsul.HidesNodes()
			check("instances", !findsAll || consulLevel(rules, "node", name) >= acl.Read)
		}
	}
}

// Every translation can be stored, and means the same afterwards.
func FuzzTranslate(f *testing.F) {
	for _, example := range examples {
		f.Add(example.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := aclrules.Translate("rules", text)
		if err != nil {
			return
		}
		encoded, _ := json.Marshal(p.Rules)
		stored, err := acl.Parse(encoded)
		require.NoError(t, err)
		require.True(t, acl.Combine(stored).Equal(acl.Combine(p.Rules)))
	})
}
