package acl

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Permissions are the rules of all policies of a token, prepared for decisions. They never change.
// The zero value allows nothing.
type Permissions struct {
	names      [Hosts + 1][]span
	plain      [resources]Level
	hidesNodes bool
	digest     string
}

// span is the level of all names from one on up to the next span. The spans of a resource are
// ordered, and the first one begins with the empty name. A rule covers a contiguous range of names,
// so a decision is a binary search, whatever the rules are.
type span struct {
	from  string
	level Level
}

// Combine joins the rules of several policies. The most specific rule decides, whichever policy it
// is from: an exact name before a prefix, a longer prefix before a shorter one. Among rules for the
// same name "deny" wins, then the highest level. Names of services that differ only in case are the
// same name, also within one policy.
func Combine(policies ...Rules) *Permissions {
	p := new(Permissions)
	for r := range resources {
		all := make(ruleSet)
		for _, rules := range policies {
			all.add(rules.deciding(r))
		}
		if r.Named() {
			p.names[r] = all.spans()
		} else {
			p.plain[r] = all.lowest()
		}
	}
	byNode := slices.ContainsFunc(policies, func(r Rules) bool { return len(r.Nodes) > 0 })
	p.hidesNodes = byNode && !p.Allows(Checks, Read)
	p.digest = p.computeDigest()
	return p
}

// Digest returns a short text that differs between permissions that are not Equal. It is the same
// on every node.
func (p *Permissions) Digest() string { return p.digest }

func (p *Permissions) computeDigest() string {
	text := strconv.AppendBool(nil, p.hidesNodes)
	for _, level := range p.plain {
		text = append(text, byte(level))
	}
	for _, spans := range p.names {
		text = binary.AppendUvarint(text, uint64(len(spans)))
		for _, s := range spans {
			text = binary.AppendUvarint(text, uint64(len(s.from)))
			text = append(text, s.from...)
			text = append(text, byte(s.level))
		}
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// ruleSet has the rules of all policies for one resource. A rule without a name has the pattern
// that matches everything.
type ruleSet map[pattern]Level

var everything = pattern{prefix: true}

func (all ruleSet) add(rules []rule) {
	for _, r := range rules {
		at := r.pattern()
		if have, ok := all[at]; ok {
			r.level = r.level.merge(have)
		}
		all[at] = r.level
	}
}

// lowest returns the level that the rules give to all names.
func (all ruleSet) lowest() Level {
	lowest := all[everything]
	for _, level := range all {
		lowest = min(lowest, level)
	}
	return lowest
}

// spans converts the rules to ranges of names. For example, read on "a/" and write on "a/b/" give
// deny from "", read from "a/", write from "a/b/", read from "a/b0", and deny from "a0".
//
// The level can change only where a pattern begins or ends. spans visits these names in order. open
// is a stack of the prefixes that match the current name, with the longest one on top.
func (all ruleSet) spans() (spans []span) {
	changes := []string{""}
	for at := range all {
		changes = append(changes, at.name, at.next())
	}
	slices.Sort(changes)
	var open []string
	for _, name := range slices.Compact(changes) {
		for len(open) > 0 && !strings.HasPrefix(name, open[len(open)-1]) {
			open = open[:len(open)-1]
		}
		if _, ok := all[pattern{name, true}]; ok {
			open = append(open, name)
		}
		level, exact := all[pattern{name, false}]
		if !exact && len(open) > 0 {
			level = all[pattern{open[len(open)-1], true}]
		}
		if len(spans) == 0 || spans[len(spans)-1].level != level {
			spans = append(spans, span{name, level})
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

// through returns how many spans begin at or before a name.
func through(spans []span, name []byte) int {
	low, high := 0, len(spans)
	for low < high {
		if mid := (low + high) / 2; spans[mid].from <= string(name) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// Equal reports whether p and q allow the same.
func (p *Permissions) Equal(q *Permissions) bool {
	return p.plain == q.plain && p.hidesNodes == q.hidesNodes && slices.EqualFunc(p.names[:], q.names[:], slices.Equal)
}

// KeepsLevels reports whether p allows all that q does on the resources without names.
func (p *Permissions) KeepsLevels(q *Permissions) bool {
	for r, level := range q.plain {
		if p.plain[r] < level {
			return false
		}
	}
	return true
}

// Allows reports whether want is allowed on a resource without names.
func (p *Permissions) Allows(r Resource, want Level) bool { return p.plain[r] >= want }

// IsOperator reports whether the token may use and end the sessions of all owners.
func (p *Permissions) IsOperator() bool { return p.Allows(Sessions, Write) && p.Allows(Cluster, Write) }

// HidesNodes reports whether the token finds an instance only if it may read the instance's node,
// and may not read all nodes. See Rules.Nodes.
func (p *Permissions) HidesNodes() bool { return p.hidesNodes }

// FindsInstances reports whether the token may read the instances of some service on some node.
func (p *Permissions) FindsInstances() bool {
	return p.AllowsAny(Services, nil, Read) && (!p.hidesNodes || p.AllowsAny(Nodes, nil, Read))
}

// folded returns a name as the spans of a resource have it.
func folded(r Resource, name []byte) []byte {
	if !r.inCatalog() || !slices.ContainsFunc(name, keys.MayFold) {
		return name
	}
	return []byte(keys.Fold(string(name)))
}

// AllowsName reports whether want is allowed on one key or service. It allocates nothing for a key
// or for a name in lower-case ASCII.
func (p *Permissions) AllowsName(r Resource, name []byte, want Level) bool {
	n := through(p.names[r], folded(r, name))
	return n > 0 && p.names[r][n-1].level >= want
}

// Below returns the lowest and the highest level of the names that begin with prefix, whether they
// exist or not.
func (p *Permissions) Below(r Resource, prefix []byte) (lowest, highest Level) {
	spans, prefix := p.names[r], folded(r, prefix)
	n := through(spans, prefix)
	if n == 0 {
		return Deny, Deny
	}
	lowest, highest = spans[n-1].level, spans[n-1].level
	for _, s := range spans[n:] {
		if !strings.HasPrefix(s.from, string(prefix)) {
			break
		}
		lowest, highest = min(lowest, s.level), max(highest, s.level)
	}
	return lowest, highest
}

// AllowsBelow reports whether want is allowed on every name that begins with prefix, whether it
// exists or not.
func (p *Permissions) AllowsBelow(r Resource, prefix []byte, want Level) bool {
	lowest, _ := p.Below(r, prefix)
	return lowest >= want
}

// AllowsAny reports whether want is allowed on some name that begins with prefix, whether it exists
// or not.
func (p *Permissions) AllowsAny(r Resource, prefix []byte, want Level) bool {
	_, highest := p.Below(r, prefix)
	return highest >= want
}

// NextAllowed returns the first name after a denied one on which want is allowed; ok is false if
// there is none. A scan continues there, so that it does not read denied names.
func (p *Permissions) NextAllowed(r Resource, denied []byte, want Level) (name string, ok bool) {
	spans := p.names[r]
	for _, s := range spans[through(spans, folded(r, denied)):] {
		if s.level >= want {
			return s.from, true
		}
	}
	return "", false
}
