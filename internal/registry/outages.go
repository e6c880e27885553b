package registry

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The times in this file are those of the leader's wall clock, in microseconds since 1970;
// 0 = unknown.

// Health counts the instances of a service by their status.
type Health struct {
	// Name is in lower case if the service has only expired instances.
	Name string
	// Instances includes Warning and Critical.
	Instances, Warning, Critical int
	// Expired is the number of instances that have expired within keys.GoneFor.
	Expired int
	// LastFailure is the latest time at which one of the critical or expired instances stopped
	// being healthy. LastExpiry is the same for the expired ones alone.
	LastFailure, LastExpiry int64
}

// Down reports whether the service has critical or expired instances, and no others. It is then
// down since LastFailure.
func (h *Health) Down() bool { return h.Critical == h.Instances && h.Critical+h.Expired > 0 }

// Impaired returns the services with an instance that has expired or is in notPassing, by their
// names in lower case. If service is not empty, it omits the expired instances of other services.
// It does not visit passing or expired instances.
func (s *State) Impaired(service string, notPassing iter.Seq[Instance]) map[string]*Health {
	all := map[string]*Health{}
	healthOf := func(name string) *Health {
		h := all[name]
		if h == nil {
			summary := s.services.at(name)
			h = &Health{Name: cmp.Or(summary.Name, name), Instances: summary.Instances}
			all[name] = h
		}
		return h
	}
	prefix := ""
	if service != "" {
		prefix = under(service)
	}
	for rest, n := range s.expiredCounts.prefix(prefix) {
		h := healthOf(strings.TrimSuffix(prefix+rest, sep))
		h.Expired = n
		h.LastExpiry = s.lastExpiry(prefix + rest)
		h.LastFailure = h.LastExpiry
	}
	nodeTimes := map[string]int64{} // a node may have many instances and many checks
	for in := range notPassing {
		h := healthOf(keys.Fold(in.Name))
		if in.Healthy() {
			h.Warning++
			continue
		}
		since := CriticalSince(in.Checks)
		if in.NodeStatus == record.Status_CRITICAL {
			if _, known := nodeTimes[in.Node]; !known {
				nodeTimes[in.Node] = s.NodeCriticalSince(in.Node)
			}
			since = Earlier(since, nodeTimes[in.Node])
		}
		h.Critical++
		h.LastFailure = max(h.LastFailure, since)
	}
	return all
}

// CriticalSince returns the earliest time of the critical checks; 0 if there are none.
func CriticalSince(checks []*record.Check) (since int64) {
	for _, c := range checks {
		if c.Status == record.Status_CRITICAL {
			since = Earlier(since, c.Time)
		}
	}
	return since
}

// NodeCriticalSince is CriticalSince for the checks that count for NodeStatus.
func (s *State) NodeCriticalSince(id string) int64 {
	checks := s.InheritedChecks(id)
	if n := s.Node(id); n.Member {
		checks = append(checks, MemberCheck(n))
	}
	return CriticalSince(checks)
}

// Earlier returns the earlier of two times. If one is unknown, it returns the other.
func Earlier(a, b int64) int64 {
	if a == 0 || b == 0 {
		return cmp.Or(a, b)
	}
	return min(a, b)
}

// HasExpired reports whether an instance of a service has expired within keys.GoneFor, and was
// neither registered again nor deregistered since.
func (s *State) HasExpired(service string) bool { return s.expiredCounts.at(under(service)) > 0 }

// Expired returns the ids of a service's expired instances in order, each with the time at which it
// stopped being healthy.
func (s *State) Expired(service string) iter.Seq2[string, int64] {
	return s.expired.prefix(under(service))
}

// setExpired applies the marker of an expired instance, or its deletion if marker is nil. It
// advances no version, because the removal of the instance has done that.
func (w *writer) setExpired(name, id string, marker *record.Lease) {
	service := name + sep
	if was, found := w.expired.Delete(service + id); found {
		count(w.expiredCounts, service, -1)
		count(w.expiredTimes, service+latestFirst(was), -1)
	}
	if marker != nil {
		w.expired.Set(service+id, marker.Time)
		count(w.expiredCounts, service, 1)
		count(w.expiredTimes, service+latestFirst(marker.Time), 1)
	}
}

// latestFirst encodes a time so that later times sort first.
func latestFirst(micros int64) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(math.MaxInt64-micros)))
}

// lastExpiry returns the first time with a prefix in expiredTimes, which must have one.
func (s *State) lastExpiry(prefix string) int64 {
	encoded, _, _ := s.expiredTimes.first(prefix)
	return math.MaxInt64 - int64(binary.BigEndian.Uint64([]byte(encoded)))
}
