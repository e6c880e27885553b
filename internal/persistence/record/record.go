// Package record has the messages that the engine stores. Service, Check and Node are the model of
// the registry: commands, the state and all frontends use the same types.
package record

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
)

var statusNames = map[Status]string{Status_PASSING: "passing", Status_WARNING: "warning", Status_CRITICAL: "critical"}

// kinds has the results of Check_Kind.Name and Check.Active for each kind of check.
var kinds = map[Check_Kind]struct {
	name   string
	active bool
}{
	Check_TTL:     {name: "ttl"},
	Check_PASSIVE: {name: "passive"},
	Check_HTTP:    {name: "http", active: true},
	Check_TCP:     {name: "tcp", active: true},
	Check_GRPC:    {name: "grpc", active: true},
	Check_SCRIPT:  {name: "script", active: true},
}

// Name returns the status as the APIs write it, such as "passing"; "" if it is unspecified.
func (s Status) Name() string { return statusNames[s] }

// ParseStatus returns the status with a name.
func ParseStatus(name string) (s Status, ok bool) {
	for s, known := range statusNames {
		if known == name {
			return s, true
		}
	}
	return Status_STATUS_UNSPECIFIED, false
}

// Name returns the kind as the APIs write it, such as "http"; "" if it is unspecified.
func (k Check_Kind) Name() string { return kinds[k].name }

// Active reports whether a member or a host agent runs the check. Clients report the results of the
// other checks.
func (c *Check) Active() bool { return kinds[c.Kind].active }

// Definition returns a copy of the check for a command: without its output, indexes and time.
func (c *Check) Definition() *Check {
	c = proto.CloneOf(c)
	c.clearState()
	return c
}

func (c *Check) clearState() { c.CopyState(&Check{Status: c.Status}) }

// SameDefinition reports whether two checks differ at most in status, output, indexes, time and
// registrant.
func (c *Check) SameDefinition(other *Check) bool {
	a, b := c.Definition(), other.Definition()
	a.Status, a.Registrant = b.Status, b.Registrant
	return proto.Equal(a, b)
}

// CopyState gives c the status, the output, the indexes and the time of another check.
func (c *Check) CopyState(from *Check) {
	c.Status, c.Output = from.Status, from.Output
	c.CreateIndex, c.ModifyIndex = from.CreateIndex, from.ModifyIndex
	c.Time = from.Time
}

// SameDefinition reports whether two instances differ at most in indexes and in the results and
// registrants of their checks. other may be nil.
func (s *Service) SameDefinition(other *Service) bool {
	if other == nil {
		return false
	}
	a, b := s.Definition(), other.Definition()
	for _, check := range slices.Concat(a.Checks, b.Checks) {
		check.Status, check.Registrant = 0, 0
	}
	return proto.Equal(a, b)
}

// Definition returns a copy of the instance for a command: without indexes, times and outputs.
func (s *Service) Definition() *Service {
	s = proto.CloneOf(s)
	s.CreateIndex, s.ModifyIndex = 0, 0
	for _, c := range s.Checks {
		c.clearState()
	}
	return s
}

// PairsOf returns the entries of a map, sorted by key.
func PairsOf(m map[string]string) (pairs []*Pair) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		pairs = append(pairs, &Pair{Key: key, Value: m[key]})
	}
	return pairs
}

// MapOf returns the map of pairs. It is not nil.
func MapOf(pairs []*Pair) map[string]string {
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		m[p.Key] = p.Value
	}
	return m
}

// HeadersOf returns the headers in a map, sorted by name.
func HeadersOf(m map[string][]string) (headers []*Header) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		headers = append(headers, &Header{Name: name, Values: m[name]})
	}
	return headers
}
