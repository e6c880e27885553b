package registry

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// State.localIDs is the index by node-local id. It has an entry for each instance and for each of
// its checks. The native API allows several records with one id. The oldest of them then holds the
// id, so that one service cannot take the ids of another.

// The kinds of entries.
const (
	instanceEntry = "i"
	checkEntry    = "c"
)

// createdLen is the size of the create index in a localIDKey. It sorts the oldest record first.
const createdLen = 8

func localIDPrefix(node, kind, id string) string { return under(node) + kind + id + sep }

// localIDKey returns the key in State.localIDs. Its value is the healthySince of a check.
func localIDKey(node, kind, id string, created uint64, instance string) string {
	return localIDPrefix(node, kind, id) + string(binary.BigEndian.AppendUint64(nil, created)) + instance
}

// localIDKeys returns the keys of an instance in State.localIDs, each with its check. The key of
// the instance itself has nil.
func localIDKeys(key string, s *record.Service) map[string]*record.Check {
	if s == nil {
		return nil
	}
	all := map[string]*record.Check{localIDKey(s.Node, instanceEntry, ServiceID(s), s.CreateIndex, key): nil}
	for _, c := range s.Checks {
		all[localIDKey(s.Node, checkEntry, CheckID(s, c), c.CreateIndex, key)] = c
	}
	return all
}

// setLocalIDs replaces the entries of an instance. Either record may be nil.
func (w *writer) setLocalIDs(key string, was, now *record.Service) {
	before := localIDKeys(key, was)
	for entry, c := range localIDKeys(key, now) {
		have, known := w.localIDs.Get(entry)
		if since := w.healthySince(before[entry], c, have); !known || since != have {
			w.localIDs.Set(entry, since)
		}
		delete(before, entry)
	}
	for entry := range before {
		w.localIDs.Delete(entry)
	}
}

// healthySince returns the index at which a check was created or last stopped being critical. was
// and now are the old and the new record, and since is the result for the old one. A node does not
// know the recoveries before its start.
func (w *writer) healthySince(was, now *record.Check, since uint64) uint64 {
	if was.GetStatus() == record.Status_CRITICAL && now.GetStatus() != record.Status_CRITICAL {
		return w.index
	}
	return max(since, now.GetCreateIndex())
}

// holder returns the instance that holds an id, and the value of its entry.
func (s *State) holder(node, kind, id string) (Instance, uint64) {
	rest, since, ok := s.localIDs.first(localIDPrefix(node, kind, id))
	if !ok || strings.Contains(node+id, sep) { // sep would match a part of another key
		return Instance{}, 0
	}
	return s.withStatus(s.instances.at(rest[createdLen:])), since
}

// LocalInstance returns the instance with a node-local id. Its field Service is nil if there is
// none.
func (s *State) LocalInstance(node, id string) Instance {
	in, _ := s.holder(node, instanceEntry, id)
	return in
}

// LocalInstances returns the instances on a node, ordered by node-local id and then by age.
func (s *State) LocalInstances(node string) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		for entry := range s.localIDs.prefix(under(node) + instanceEntry) {
			_, rest, _ := strings.Cut(entry, sep)
			if !yield(s.withStatus(s.instances.at(rest[createdLen:]))) {
				return
			}
		}
	}
}

// Contested reports whether several checks on a node have a node-local id.
func (s *State) Contested(node, id string) bool {
	found := s.NodeCheck(node, id) != nil
	for range s.localIDs.prefix(localIDPrefix(node, checkEntry, id)) {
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
	in, _ := s.holder(node, checkEntry, id)
	return in
}
