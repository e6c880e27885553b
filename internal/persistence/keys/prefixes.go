package keys

import (
	"bytes"
	"slices"
)

// Prefixes is a set of prefixes in byte order, none of which begins with another. So one binary
// search finds the prefix of a key.
type Prefixes [][]byte

// Covering returns the prefix with which key begins.
func (p Prefixes) Covering(key []byte) (prefix []byte, found bool) {
	i, equal := slices.BinarySearchFunc(p, key, bytes.Compare)
	if !equal {
		i--
	}
	if i < 0 || !bytes.HasPrefix(key, p[i]) {
		return nil, false
	}
	return p[i], true
}

// Covers reports whether key begins with one of the prefixes.
func (p Prefixes) Covers(key []byte) bool {
	_, found := p.Covering(key)
	return found
}

// Overlaps reports whether a key can begin with both prefix and one of the set.
func (p Prefixes) Overlaps(prefix []byte) bool {
	i, _ := slices.BinarySearchFunc(p, prefix, bytes.Compare)
	return p.Covers(prefix) || (i < len(p) && bytes.HasPrefix(p[i], prefix))
}

// Owns reports whether a stored key belongs to a user's key with one of the prefixes; see Owner.
func (p Prefixes) Owns(stored []byte) bool {
	if len(p) == 0 {
		return false
	}
	key, ok := Owner(stored)
	return ok && p.Covers(key)
}

// Add adds a copy of prefix, unless the set covers it. It replaces the prefixes that begin with it.
func (p *Prefixes) Add(prefix []byte) {
	if p.Covers(prefix) {
		return
	}
	from, _ := slices.BinarySearchFunc(*p, prefix, bytes.Compare)
	to := from
	for to < len(*p) && bytes.HasPrefix((*p)[to], prefix) {
		to++
	}
	*p = slices.Replace(*p, from, to, bytes.Clone(prefix))
}
