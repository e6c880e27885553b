// Package aclrules translates the rules of Consul's policies into those of package acl.
// docs/consul.md#consuls-acls is the contract.
//
// A translation never allows more than the original. That must also hold together with any other
// policy, because the rules of all policies of a token count together. So a rule that Konsul cannot
// express is dropped only if it restricts nothing.
//
// This package is not meant for other modules: its API may change in any release.
package aclrules

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/neogan74/konsul/consul/internal/conffile"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Policy is the translation of a policy of Consul.
type Policy struct {
	Rules acl.Rules
	// Warnings name the rules that allow less than in Consul, each with the reason.
	Warnings []string
	// Harmless has those of the Warnings that need no action: Consul ignores the rule, too, or the
	// rule is for a feature that Konsul lacks.
	Harmless []string
	// Mistake is the error for the first unknown key, or nil. Consul ignores such a key, so Rules
	// still match Consul's decisions. But the author of a misspelt "deny" must be told.
	Mistake error

	isCommunity bool
}

// Translate translates rules in HCL or JSON. Errors begin with source and the line. The caller
// bounds the size of text.
func Translate(source, text string) (Policy, error) { return translate(Policy{}, source, text) }

// TranslateCommunity is Translate for a policy of Consul's Community Edition. Like that edition, it
// ignores the blocks of Consul Enterprise.
func TranslateCommunity(source, text string) (Policy, error) {
	return translate(Policy{isCommunity: true}, source, text)
}

// Language implements tokens.Language, with which a server accepts Consul's rules.
type Language struct{}

// Recognize calls the function Recognize.
func (Language) Recognize(text string) bool { return Recognize(text) }

// Translate is like the function Translate, but Policy.Mistake is an error.
func (Language) Translate(text string) (acl.Rules, []string, error) {
	policy, err := Translate("rules", text)
	return policy.Rules, policy.Warnings, cmp.Or(err, policy.Mistake)
}

func translate(p Policy, source, text string) (Policy, error) {
	members, err := conffile.ParseText(source, text)
	if err != nil {
		return Policy{}, err
	}
	if err := checkRepeats(members); err != nil {
		return Policy{}, err
	}
	for _, member := range members {
		if err := p.addMember(member); err != nil {
			return Policy{}, err
		}
	}
	// Consul shows an instance only to a token that may read its node. Konsul does so for a token
	// with a rule for nodes. This one shows no node, and every rule of another policy overrides it.
	if len(p.Rules.Services) > 0 && len(p.Rules.Nodes) == 0 {
		p.Rules.Add(acl.Nodes, acl.Prefix(""), acl.List)
	}
	if p.Rules.Nodes[""] == acl.Write && !acl.Combine(p.Rules).Allows(acl.Checks, acl.Write) {
		p.warn(rule{kind: "node", isPrefix: true},
			"it allows no change of nodes through /v1/catalog, because another rule excludes some nodes")
	}
	slices.Sort(p.Warnings)
	p.Warnings = slices.Compact(p.Warnings)
	return p, nil
}

// Consul's kinds of rules. One with names is a block, and has a second form that ends in "_prefix".
var (
	kindsWithNames    = []string{"key", "service", "event", "agent", "node", "session", "query", "identity"}
	kindsWithoutNames = []string{"acl", "operator", "keyring", "mesh", "peering"}
	// Consul Enterprise nests rules in these blocks.
	enterpriseBlocks = []string{"namespace", "partition"}
)

// startOfHCL matches comments, and then a key that is not followed by the colon of YAML.
var startOfHCL = regexp.MustCompile(`^(\s|#.*\n|//.*\n|/\*(?s:.*?)\*/)*("\w+"|\w+)\s*(["={]|\s[\w.-]+\s*\{)`)

// Recognize reports whether a text is meant as Consul's rules, and not as Konsul's in JSON or YAML.
// The text need not be valid.
func Recognize(text string) bool {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &members) != nil {
		return startOfHCL.MatchString(text)
	}
	delete(members, "acl") // both languages have it
	for key := range members {
		kind := strings.TrimSuffix(key, "_prefix")
		if slices.Contains(slices.Concat(kindsWithNames, kindsWithoutNames, enterpriseBlocks), kind) {
			return true
		}
	}
	return false
}

// rule is one rule of Consul.
type rule struct {
	kind, name string
	isPrefix   bool
	level      acl.Level
}

// String shortens a long name, which each warning about the rule repeats.
func (r rule) String() string {
	switch {
	case slices.Contains(kindsWithoutNames, r.kind):
		return r.kind
	case r.isPrefix:
		return fmt.Sprintf("%s_prefix %.200q", r.kind, r.name)
	}
	return fmt.Sprintf("%s %.200q", r.kind, r.name)
}

// keyOf returns a key in lower case. Consul compares keys with strings.EqualFold.
func keyOf(n conffile.Node) string { return strings.ToLower(strings.ToUpper(n.Key)) }

// checkRepeats refuses two different values for acl or for operator, on which versions of Consul
// disagree. An empty value counts, because it can cancel the one before it.
func checkRepeats(members conffile.Object) error {
	levels := map[string]string{}
	for _, n := range members {
		kind := keyOf(n)
		if kind != "acl" && kind != "operator" {
			continue
		}
		level, _ := n.Value.(string)
		if have, ok := levels[kind]; ok && have != level {
			return n.Errorf("%s is set twice: remove one", kind)
		}
		levels[kind] = level
	}
	return nil
}

// addMember adds the rules under one top-level key.
func (p *Policy) addMember(n conffile.Node) error {
	var r rule
	r.kind, r.isPrefix = strings.CutSuffix(keyOf(n), "_prefix")
	switch {
	case slices.Contains(kindsWithNames, r.kind):
		blocks, err := n.Members()
		for _, block := range blocks {
			err = cmp.Or(err, p.addBlock(r, block))
		}
		return err
	case slices.Contains(enterpriseBlocks, r.kind):
		err := n.Errorf("Konsul has no %ss: move the rules that apply out of this block, and remove it", r.kind)
		return p.skipEnterprise(n, err)
	case r.isPrefix || !slices.Contains(kindsWithoutNames, r.kind):
		p.ignore(n)
		return nil
	case n.Value == "": // Consul takes it for no rule
		return nil
	}
	return p.add(r, n)
}

// addBlock adds the rule for one name, such as `"app/" { policy = "read" }`.
func (p *Policy) addBlock(r rule, block conffile.Node) error {
	r.name = block.Key
	if !utf8.ValidString(r.name) {
		return block.Errorf("the name in %s is not UTF-8", r)
	}
	fields, _ := block.Members() // without members the policy is missing, which is reported below
	var levels []conffile.Node
	for _, field := range fields {
		switch keyOf(field) {
		case "policy":
			levels = append(levels, field)
		case "intentions":
			p.note(r.String(), "its intentions have no effect, because Konsul has no service mesh")
		case "sentinel":
			refusal := field.Errorf("Konsul cannot enforce the Sentinel code of %s: remove it", r)
			if err := p.skipEnterprise(field, refusal); err != nil {
				return err
			}
		default:
			p.ignore(field)
		}
	}
	if len(levels) != 1 {
		return block.Errorf(`%s needs a block with one policy, such as { policy = "read" }`, r)
	}
	return p.add(r, levels[0])
}

// add translates a rule whose level is the value of n.
func (p *Policy) add(r rule, n conffile.Node) (err error) {
	r.level, err = parseLevel(r, n)
	if err != nil {
		return err
	}
	if r.isPrefix && strings.HasSuffix(r.name, "*") {
		return n.Errorf("%s ends in *, which is no wildcard in Consul or Konsul: remove the * or the rule", r)
	}
	// Consul accepts a level in any case, but knows only lower case when it merges rules.
	if text, _ := n.Value.(string); text != strings.ToLower(text) && r.level != acl.Deny {
		if slices.Contains(kindsWithoutNames, r.kind) {
			p.note(r.String(), "it has no effect, as in Consul, because its level is not in lower case")
			return nil
		}
		if r.level == acl.Write {
			r.level = acl.Read
			p.warn(r, `it allows only reading, because in Consul another policy's "read" overrides it; `+
				`write its level in lower case`)
		}
	}
	p.addRule(r)
	return nil
}

func (p *Policy) addRule(r rule) {
	switch r.kind {
	case "key":
		p.addNamed(acl.Keys, r)
	case "service":
		p.addNamed(acl.Services, r)
	case "event":
		p.addNamed(acl.Events, r)
	case "agent":
		p.addNamed(acl.Agents, r)
	case "node":
		p.addNamed(acl.Nodes, r)
		if r.level == acl.Write && r.name != "" {
			p.warn(r, `it allows running the host agent, but /v1/catalog changes nodes only with node_prefix ""`)
		}
	case "session":
		p.addSession(r)
	case "operator":
		p.Rules.Add(acl.Cluster, "", r.level)
	case "acl":
		if r.level != acl.Read { // Consul's snapshots need acl = "write"
			p.Rules.Add(acl.Data, "", r.level)
		}
		p.Rules.Add(acl.ACL, "", r.level)
	default:
		if r.level != acl.Deny {
			p.note(r.String(), "it has no effect, because Konsul does not offer this feature")
		}
	}
}

func parseLevel(r rule, n conffile.Node) (acl.Level, error) {
	text, _ := n.Value.(string)
	level, err := acl.ParseLevel(strings.ToLower(text))
	if err != nil || (level == acl.List && r.kind != "key") {
		return acl.Deny, n.Errorf(`the policy of %s must be "read", "write" or "deny"; keys also have "list"`, r)
	}
	if level == acl.List { // Consul's "list" includes the values
		return acl.Read, nil
	}
	return level, nil
}

func (p *Policy) addNamed(resource acl.Resource, r rule) {
	name := acl.Exact(r.name)
	if r.isPrefix {
		name = acl.Prefix(r.name)
	}
	if acl.CheckName(resource, name) != nil {
		p.warn(r, "it has no effect, because such names have no slash in Konsul")
		return
	}
	p.Rules.Add(resource, name, r.level)
}

func (p *Policy) addSession(r rule) {
	if r.isPrefix && r.name == "" {
		p.Rules.Add(acl.Sessions, "", r.level)
		return
	}
	p.addNamed(acl.NodeSessions, r)
}

func (p *Policy) warn(r rule, text string) { p.Warnings = append(p.Warnings, r.String()+": "+text) }

// note adds a harmless warning.
func (p *Policy) note(subject, text string) {
	warning := subject + ": " + text
	p.Warnings = append(p.Warnings, warning)
	p.Harmless = append(p.Harmless, warning)
}

// skipEnterprise skips a block of Consul Enterprise if Consul ignores it, too. Otherwise it returns
// refusal, because the block can limit the other rules, for example with "deny".
func (p *Policy) skipEnterprise(block conffile.Node, refusal error) error {
	if !p.isCommunity {
		return refusal
	}
	p.note(keyOf(block), "the block has no effect, as in Consul's Community Edition")
	return nil
}

func (p *Policy) ignore(n conffile.Node) {
	p.Mistake = cmp.Or(p.Mistake, n.Errorf("unknown key %.100q", n.Key))
}
