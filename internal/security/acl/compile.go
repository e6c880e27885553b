package acl

import (
	"math"
	"slices"
	"strings"
)

// compiled has the rules of one policy, prepared for decisions. All tokens with the policy share
// it.
type compiled struct {
	// spans is empty for a resource without rules.
	spans        [resources][]span
	hasNodeRules bool
}

// span is the verdict on all names from one on up to the next span. The spans of a resource are
// ordered, and the first one begins with the empty name. A rule covers a contiguous range of names,
// so a decision is a binary search, whatever the rules are.
type span struct {
	from string
	verdict
}

// verdict is the level that a rule gives to a name. The zero value means that no rule matches.
type verdict struct {
	// rank is higher for a more specific rule. Two rules that match one name have the same rank
	// only if they have the same pattern.
	rank  uint32
	level Level
}

const exactRank = math.MaxUint32

// with returns the verdict of two policies on one name.
func (v verdict) with(other verdict) verdict {
	switch {
	case v.rank > other.rank:
		return v
	case v.rank < other.rank:
		return other
	}
	return verdict{v.rank, v.level.merge(other.level)}
}

func compile(rules Rules) *compiled {
	c := &compiled{hasNodeRules: len(rules.Nodes) > 0}
	for r := range resources {
		if deciding := rules.deciding(r); len(deciding) > 0 {
			c.spans[r] = spansOf(deciding)
		}
	}
	return c
}

// everything is the pattern of a rule without a name.
var everything = pattern{prefix: true}

// spansOf converts rules to ranges of names. For example, read on "a/" and write on "a/b/" give no
// rule from "", read from "a/", write from "a/b/", read from "a/b0", and no rule from "a0".
//
// The verdict can change only where a pattern begins or ends. spansOf visits these names in order.
// open is a stack of the prefixes that match the current name, with the longest one on top.
func spansOf(rules []rule) (spans []span) {
	levels, changes := make(map[pattern]Level, len(rules)), []string{""}
	for _, r := range rules {
		at := r.pattern()
		if have, ok := levels[at]; ok {
			r.level = r.level.merge(have)
		}
		levels[at] = r.level
		changes = append(changes, at.name, at.next())
	}
	slices.Sort(changes)
	var open []string
	for _, name := range slices.Compact(changes) {
		for len(open) > 0 && !strings.HasPrefix(name, open[len(open)-1]) {
			open = open[:len(open)-1]
		}
		if _, ok := levels[pattern{name, true}]; ok {
			open = append(open, name)
		}
		var v verdict
		if level, exact := levels[pattern{name, false}]; exact {
			v = verdict{exactRank, level}
		} else if len(open) > 0 {
			prefix := open[len(open)-1]
			v = verdict{uint32(len(prefix)) + 1, levels[pattern{prefix, true}]}
		}
		if len(spans) == 0 || spans[len(spans)-1].verdict != v {
			spans = append(spans, span{name, v})
		}
	}
	return spans
}

// next returns the first name after the names that the pattern matches. If there is none, it
// returns the empty name, which changes nothing.
func (p pattern) next() string {
	if !p.prefix {
		return p.name + "\x00"
	}
	for i, b := range slices.Backward([]byte(p.name)) {
		if b < 0xff {
			return p.name[:i] + string([]byte{b + 1})
		}
	}
	return ""
}

// spansFrom returns the span that has a name, and all later ones.
func spansFrom(spans []span, name []byte) []span {
	low, high := 0, len(spans)
	for high-low > 1 {
		if mid := (low + high) / 2; spans[mid].from <= string(name) {
			low = mid
		} else {
			high = mid
		}
	}
	return spans[low:]
}
