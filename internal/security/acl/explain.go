package acl

import "fmt"

// ruling is a rule that applies to a name.
type ruling struct {
	policy, text string
	about        pattern
	level        Level
}

// beats reports whether a decides, and not b.
func (a *ruling) beats(b *ruling) bool {
	switch {
	case b == nil:
		return true
	case a.about.prefix != b.about.prefix:
		return b.about.prefix
	case a.about.name != b.about.name:
		return len(a.about.name) > len(b.about.name)
	}
	return b.level != Deny && (a.level == Deny || a.level > b.level)
}

// Explain says which rule of the policies decides the access to a resource, or to one of its names.
func (s *State) Explain(policies []string, r Resource, name string) string {
	var best *ruling
	for _, policy := range policies {
		p := s.Policy(policy)
		if p == nil {
			continue
		}
		for _, found := range p.Rules.about(r, name) {
			found.policy = policy
			if found.beats(best) {
				best = &found
			}
		}
	}
	switch {
	case best == nil:
		return "no rule matches it, and the default is deny"
	case !r.Named():
		return fmt.Sprintf("policy %q has %s: %s", best.policy, r, best.level)
	}
	return fmt.Sprintf("policy %q has %s %q: %s", best.policy, r, best.text, best.level)
}

// about returns the rules that apply to a name, or to a resource without names.
func (r *Rules) about(res Resource, name string) (found []ruling) {
	if !res.Named() {
		if l := r.of(res); l != nil {
			found = append(found, ruling{level: *l})
		}
		return found
	}
	for text, level := range r.named(res) {
		if about := parseName(res, text); about.matches(string(folded(res, []byte(name)))) {
			found = append(found, ruling{text: text, about: about, level: level})
		}
	}
	return found
}
