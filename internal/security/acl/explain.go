package acl

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ruling is a rule with its policy.
type ruling struct {
	rule
	policy string
}

// Explain says which rule of the policies decides the access to a resource, or to one of its names.
func (s *State) Explain(policies []string, r Resource, name string) string {
	winners := s.winners(policies, r)
	best, found := winners[everything]
	name = string(folded(r, []byte(name)))
	// Several rules can have the lowest level. The order makes each call name the same one.
	byText := func(a, b ruling) int { return strings.Compare(a.text, b.text) }
	for _, candidate := range slices.SortedFunc(maps.Values(winners), byText) {
		at := candidate.pattern()
		switch {
		case !r.Named() && found && candidate.level < best.level: // see combine
			best = candidate
		case r.Named() && at.matches(name) && (!found || at.narrower(best.pattern())):
			best = candidate
			found = true
		}
	}
	switch {
	case !found:
		return "no rule matches it, and the default is deny"
	case !best.resource.Named():
		return fmt.Sprintf("policy %q has %s: %s", best.policy, best.resource, best.level)
	}
	return fmt.Sprintf("policy %q has %s %q: %s", best.policy, best.resource, best.text, best.level)
}

// winners returns the rule that sets the level of each pattern.
func (s *State) winners(policies []string, r Resource) map[pattern]ruling {
	winners := map[pattern]ruling{}
	for _, name := range policies {
		policy := s.Policy(name)
		if policy == nil {
			continue
		}
		for _, rule := range policy.Rules.deciding(r) {
			have, ok := winners[rule.pattern()]
			if !ok || have.level.merge(rule.level) != have.level {
				winners[rule.pattern()] = ruling{rule, name}
			}
		}
	}
	return winners
}

// narrower reports whether p is more specific than another pattern that matches the same name.
func (p pattern) narrower(other pattern) bool { return !p.prefix || len(p.name) > len(other.name) }
