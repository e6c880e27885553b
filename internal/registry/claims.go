package registry

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// An instance claims its node-local id and those of its checks. The native API allows several
// claims of one id. Then the oldest counts, so that one service cannot take the ids of another.

// The kinds of claims.
const (
	instanceClaim = "i"
	checkClaim    = "c"
)

// createdLen is the size of the create index in a claimKey. It sorts the oldest claim first.
const createdLen = 8

func claimsOf(node, kind, id string) string { return under(node) + kind + id + sep }

// claimKey returns the key in State.claims. Its value is the healthySince of a check.
func claimKey(node, kind, id string, created uint64, instance string) string {
	return claimsOf(node, kind, id) + string(binary.BigEndian.AppendUint64(nil, created)) + instance
}

// claims returns the keys of the claims of an instance, with the check of each; nil for its own.
func claims(key string, s *record.Service) map[string]*record.Check {
	if s == nil {
		return nil
	}
	all := map[string]*record.Check{claimKey(s.Node, instanceClaim, ServiceID(s), s.CreateIndex, key): nil}
	for _, c := range s.Checks {
		all[claimKey(s.Node, checkClaim, CheckID(s, c), c.CreateIndex, key)] = c
	}
	return all
}

// setClaims replaces the claims of an instance. Either record may be nil.
func (w *writer) setClaims(key string, was, now *record.Service) {
	before := claims(key, was)
	for claim, c := range claims(key, now) {
		have, known := w.claims.Get(claim)
		if since := w.healthySince(before[claim], c, have); !known || since != have {
			w.claims.Set(claim, since)
		}
		delete(before, claim)
	}
	for claim := range before {
		w.claims.Delete(claim)
	}
}

// healthySince returns the index at which a check was created or last stopped being critical. now
// replaces was, for which that index is since. A node does not know the recoveries before its
// start.
func (w *writer) healthySince(was, now *record.Check, since uint64) uint64 {
	if was.GetStatus() == record.Status_CRITICAL && now.GetStatus() != record.Status_CRITICAL {
		return w.index
	}
	return max(since, now.GetCreateIndex())
}

// claimant returns the instance with the oldest claim of an id, and the value of the claim.
func (s *State) claimant(node, kind, id string) (Instance, uint64) {
	rest, since, ok := s.claims.first(claimsOf(node, kind, id))
	if !ok || strings.Contains(node+id, sep) { // sep would match a part of another key
		return Instance{}, 0
	}
	return s.withStatus(s.instances.at(rest[createdLen:])), since
}

// LocalInstance returns the instance with a node-local id. Its field Service is nil if there is
// none.
func (s *State) LocalInstance(node, id string) Instance {
	in, _ := s.claimant(node, instanceClaim, id)
	return in
}

// LocalInstances returns the instances on a node, ordered by node-local id and then by age.
func (s *State) LocalInstances(node string) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		for claim := range s.claims.prefix(under(node) + instanceClaim) {
			_, rest, _ := strings.Cut(claim, sep)
			if !yield(s.withStatus(s.instances.at(rest[createdLen:]))) {
				return
			}
		}
	}
}

// Contested reports whether several checks on a node have a node-local id.
func (s *State) Contested(node, id string) bool {
	found := s.NodeCheck(node, id) != nil
	for range s.claims.prefix(claimsOf(node, checkClaim, id)) {
		if found {
			return true
		}
		found = true
	}
	return false
}

// InstanceWithCheck returns the instance that has the check with a node-local id. Its field Service
// is nil if there is none.
func (s *State) InstanceWithCheck(node, id string) Instance {
	in, _ := s.claimant(node, checkClaim, id)
	return in
}
