package acl

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"sync"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Permissions are the rules of all policies of a token, prepared for decisions. They never change.
// The zero value allows nothing.
//
// Each decision asks all policies. Merging them beforehand would give each token that has a policy
// of its own a copy of the large policies that it shares with others.
type Permissions struct {
	policies   []*compiled
	plain      [resources]Level
	hidesNodes bool

	summed sync.Once
	sum    Sum
	digest string
}

// Combine joins the rules of several policies. The most specific rule decides, whichever policy it
// is from: an exact name before a prefix, a longer prefix before a shorter one. Among rules for the
// same name "deny" wins, then the highest level. Names of services that differ only in case are the
// same name, also within one policy.
func Combine(policies ...Rules) *Permissions {
	all := make([]*compiled, len(policies))
	for i, rules := range policies {
		all[i] = compile(rules)
	}
	return combine(all)
}

// combine gives a resource without names the lowest level of all names, because rules for single
// nodes also count for Checks and Sessions.
func combine(policies []*compiled) *Permissions {
	p := &Permissions{policies: policies}
	for r := Hosts + 1; r < resources; r++ {
		p.plain[r], _ = p.Below(r, nil)
	}
	byNode := slices.ContainsFunc(policies, func(c *compiled) bool { return c.hasNodeRules })
	p.hidesNodes = byNode && !p.Allows(Checks, Read)
	return p
}

// walk visits the level of a folded name, and then each later name at which a span of a policy
// begins, until visit returns false. The first call of visit gets the empty name.
func (p *Permissions) walk(r Resource, start []byte, visit func(name string, level Level) bool) {
	rests := make([][]span, 0, 8) // on the stack
	for _, c := range p.policies {
		if len(c.spans[r]) > 0 {
			rests = append(rests, spansFrom(c.spans[r], start))
		}
	}
	for name := ""; ; {
		var v verdict
		next := ""
		for i, rest := range rests {
			if len(rest) > 1 && rest[1].from == name {
				rest = rest[1:]
				rests[i] = rest
			}
			v = v.with(rest[0].verdict)
			if len(rest) > 1 && (next == "" || rest[1].from < next) {
				next = rest[1].from
			}
		}
		if !visit(name, v.level) || next == "" {
			return
		}
		name = next
	}
}

// walkBelow visits the levels of the names that begin with prefix, until visit returns false.
func (p *Permissions) walkBelow(r Resource, prefix []byte, visit func(Level) bool) {
	prefix = folded(r, prefix)
	p.walk(r, prefix, func(name string, level Level) bool {
		inside := name == "" || (len(name) >= len(prefix) && name[:len(prefix)] == string(prefix))
		return inside && visit(level)
	})
}

// walkChanges visits the empty name, and each name whose level differs from that of the names just
// before it.
func (p *Permissions) walkChanges(r Resource, visit func(name string, level Level)) {
	var last Level
	p.walk(r, nil, func(name string, level Level) bool {
		if name == "" || level != last {
			visit(name, level)
		}
		last = level
		return true
	})
}

// Sum identifies what permissions allow, whichever policies they come from.
type Sum [sha256.Size]byte

// Sum returns the same value for permissions that allow the same. Its first call reads all rules.
func (p *Permissions) Sum() Sum {
	p.summed.Do(p.computeSum)
	return p.sum
}

// Digest returns the start of Sum as a text. Clients compare those of different nodes, so it must
// be the same in every version.
func (p *Permissions) Digest() string {
	p.summed.Do(p.computeSum)
	return p.digest
}

func (p *Permissions) computeSum() {
	const piece = 512
	hash := sha256.New()
	text := strconv.AppendBool(make([]byte, 0, 2*piece), p.hidesNodes)
	for _, level := range p.plain {
		text = append(text, byte(level))
	}
	for r := range Hosts + 1 {
		var changes uint64
		p.walkChanges(r, func(string, Level) { changes++ })
		text = binary.AppendUvarint(text, changes)
		p.walkChanges(r, func(name string, level Level) {
			text = binary.AppendUvarint(text, uint64(len(name)))
			text = append(append(text, name...), byte(level))
			if len(text) > piece {
				hash.Write(text)
				text = text[:0]
			}
		})
	}
	hash.Write(text)
	p.sum = Sum(hash.Sum(nil))
	p.digest = hex.EncodeToString(p.sum[:8])
}

// Equal reports whether p and q allow the same.
func (p *Permissions) Equal(q *Permissions) bool { return p == q || p.Sum() == q.Sum() }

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
	name = folded(r, name)
	var v verdict
	for _, c := range p.policies {
		if len(c.spans[r]) > 0 {
			v = v.with(spansFrom(c.spans[r], name)[0].verdict)
		}
	}
	return v.level >= want
}

// Below returns the lowest and the highest level of the names that begin with prefix, whether they
// exist or not.
func (p *Permissions) Below(r Resource, prefix []byte) (lowest, highest Level) {
	lowest = Write
	p.walkBelow(r, prefix, func(level Level) bool {
		lowest, highest = min(lowest, level), max(highest, level)
		return lowest > Deny || highest < Write
	})
	return lowest, highest
}

// AllowsBelow reports whether want is allowed on every name that begins with prefix, whether it
// exists or not.
func (p *Permissions) AllowsBelow(r Resource, prefix []byte, want Level) (all bool) {
	p.walkBelow(r, prefix, func(level Level) bool {
		all = level >= want
		return all
	})
	return all
}

// AllowsAny reports whether want is allowed on some name that begins with prefix, whether it exists
// or not.
func (p *Permissions) AllowsAny(r Resource, prefix []byte, want Level) (found bool) {
	p.walkBelow(r, prefix, func(level Level) bool {
		found = level >= want
		return !found
	})
	return found
}

// NextAllowed returns the first name after a denied one on which want is allowed; ok is false if
// there is none. A scan continues there, so that it does not read denied names.
func (p *Permissions) NextAllowed(r Resource, denied []byte, want Level) (next string, ok bool) {
	p.walk(r, folded(r, denied), func(name string, level Level) bool {
		if name != "" && level >= want {
			next, ok = name, true
		}
		return !ok
	})
	return next, ok
}
