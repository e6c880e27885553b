// Package registry reads services, checks and sessions as clients see them, each from several stored records.
// Something expires when a tick removes it; until then every view has it, regardless of the time.
package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

var (
	// ErrServiceNotFound means that the service was never registered, or was deregistered.
	ErrServiceNotFound = errors.New("service not found")
	// ErrServiceExpired means that the service's TTL has passed.
	ErrServiceExpired = errors.New("service expired")
	// ErrSessionNotFound means that the session does not exist, or does not exist any more.
	ErrSessionNotFound = errors.New("session not found")
)

// statusCritical is konsul.command.v1.Check.CRITICAL.
const statusCritical = 3

// View is a view with the reads of the registry.
type View struct{ *mvcc.View }

// Of returns a View of v.
func Of(v *mvcc.View) View { return View{v} }

// Instance is one instance of a service as it is at the view's index.
type Instance struct {
	*record.Service
	// Deadline is when it expires, in nanoseconds of cluster time; 0 = never.
	Deadline int64
	// Healthy: no check of the instance and none of its node is critical.
	Healthy bool
}

// Instances returns the live instances of a service, ordered by id; none is no error.
func (v View) Instances(name string) ([]Instance, error) {
	return v.instances(keys.ServiceInstances(name), keys.NodeChecks)
}

// Instance returns one instance of a service, without its lease and those of its checks; nil if there is none.
func (v View) Instance(name, id string) (*record.Service, error) {
	s := new(record.Service)
	if found, err := keys.Read(v, keys.ServiceKey(name, id), s); err != nil || !found {
		return nil, err
	}
	return s, nil
}

// Services calls fn for every live instance of every service, ordered by name, then
// id. All are read before the first call. mvcc.ErrStop ends it without an error.
func (v View) Services(fn func(Instance) error) error {
	all, err := v.instances([]byte(keys.ServicePrefix), func(string) []byte { return []byte(keys.CheckPrefix) })
	if err != nil {
		return err
	}
	// The slash between name and id is not the lowest character of a name.
	slices.SortStableFunc(all, func(a, b Instance) int { return cmp.Compare(a.Name, b.Name) })
	for _, in := range all {
		if err := fn(in); err != nil {
			if errors.Is(err, mvcc.ErrStop) {
				return nil
			}
			return err
		}
	}
	return nil
}

// instances reads the instances under a stored prefix, and their leases in the
// same order. checks returns the prefix of the checks of a node.
func (v View) instances(prefix []byte, checks func(node string) []byte) ([]Instance, error) {
	var found []Instance
	err := v.Scan(prefix, nil, func(stored, value []byte) error {
		s := new(record.Service)
		if err := keys.DecodeAt(stored, value, s); err != nil {
			return err
		}
		found = append(found, Instance{Service: s, Healthy: !anyCritical(s.Checks)})
		return nil
	})
	if err != nil || len(found) == 0 {
		return nil, err
	}
	if err := v.addLeases(prefix, found); err != nil {
		return nil, err
	}
	return found, v.addNodeChecks(found, checks)
}

// addLeases adds the data of the leases of instances and of their checks: the deadlines, and
// the newest outputs.
func (v View) addLeases(prefix []byte, found []Instance) error {
	type key struct{ name, id string }
	byKey := make(map[key]*Instance)
	for i := range found {
		in := &found[i]
		if in.Ttl > 0 || slices.ContainsFunc(in.Checks, func(c *record.Check) bool { return c.Ttl > 0 }) {
			byKey[key{in.Name, in.Id}] = in
		}
	}
	if len(byKey) == 0 {
		return nil
	}
	return v.Scan(keys.LeaseKey(prefix), nil, func(stored, value []byte) error {
		of, _ := keys.ParseSubject(stored[len(keys.LeasePrefix):])
		in := byKey[key{of.Service, of.Instance}]
		if in == nil {
			return nil
		}
		var l record.Lease
		if err := keys.DecodeAt(stored, value, &l); err != nil {
			return err
		}
		if of.Check == "" {
			in.Deadline = l.Deadline
			return nil
		}
		for _, c := range in.Checks {
			if c.Id == of.Check {
				newestOutput(c, &l)
			}
		}
		return nil
	})
}

func newestOutput(c *record.Check, l *record.Lease) {
	if l.Output != nil {
		c.Output = *l.Output
	}
}

// addNodeChecks marks instances as unhealthy whose node has a critical check.
func (v View) addNodeChecks(found []Instance, checks func(node string) []byte) error {
	read, critical := map[string]bool{}, map[string]bool{}
	for i := range found {
		in := &found[i]
		if in.Node == "" {
			continue
		}
		if prefix := string(checks(in.Node)); !read[prefix] {
			read[prefix] = true
			err := v.scanChecks([]byte(prefix), func(node string, c *record.Check) error {
				critical[node] = critical[node] || c.Status == statusCritical
				return nil
			})
			if err != nil {
				return err
			}
		}
		in.Healthy = in.Healthy && !critical[in.Node]
	}
	return nil
}

func anyCritical(checks []*record.Check) bool {
	return slices.ContainsFunc(checks, func(c *record.Check) bool { return c.Status == statusCritical })
}

// ServiceGone reports whether an instance of a service has expired within the last hour of cluster time, and
// was neither registered again nor deregistered since.
func (v View) ServiceGone(name string) (gone bool, err error) {
	err = v.ScanKeys(keys.GoneInstances(name), nil, func([]byte) error {
		gone = true
		return mvcc.ErrStop
	})
	return gone, err
}

// GetService returns the data of the instance that has the service's name for an id, or else of the first one.
// A deadline at or before now counts as expired. Errors: ErrServiceExpired, ErrServiceNotFound.
func (v View) GetService(name string, now int64) ([]byte, error) {
	all, err := v.Instances(name)
	if err != nil {
		return nil, err
	}
	var first *Instance
	gone := false
	for i := range all {
		in := &all[i]
		switch {
		case !in.alive(now):
			gone = gone || in.Deadline > now-int64(keys.GoneFor)
		case first == nil || in.Id == name:
			first = in
		}
	}
	if first != nil {
		return first.Bytes()
	}
	if !gone {
		err = v.Scan(keys.GoneInstances(name), nil, func(stored, value []byte) error {
			var l record.Lease
			err := keys.DecodeAt(stored, value, &l)
			gone = gone || l.Deadline > now
			return err
		})
	}
	switch {
	case err != nil:
		return nil, err
	case gone:
		return nil, ErrServiceExpired
	}
	return nil, ErrServiceNotFound
}

// alive reports whether an instance has not expired at a time of the caller's clock.
func (in *Instance) alive(now int64) bool { return in.Deadline == 0 || in.Deadline > now }

// Bytes returns an instance as Engine.GetService does: the data that it was
// registered with, or, if it was registered with fields, these as JSON.
func (in *Instance) Bytes() ([]byte, error) {
	if len(in.Data) > 0 {
		return in.Data, nil
	}
	out := struct {
		Name    string            `json:"name"`
		ID      string            `json:"id"`
		Address string            `json:"address"`
		Port    uint32            `json:"port"`
		Tags    []string          `json:"tags"`
		Meta    map[string]string `json:"meta"`
	}{in.Name, in.Id, in.Address, in.Port, in.Tags, map[string]string{}}
	if out.Tags == nil {
		out.Tags = []string{}
	}
	for _, p := range in.Meta {
		out.Meta[p.Key] = p.Value
	}
	return json.Marshal(out)
}

// ServiceNames returns the names of services that have an instance whose deadline is after now, in byte order.
func (v View) ServiceNames(now int64) ([]string, error) {
	names := []string{}
	err := v.Services(func(in Instance) error {
		if in.alive(now) && (len(names) == 0 || names[len(names)-1] != in.Name) {
			names = append(names, in.Name)
		}
		return nil
	})
	return names, err
}

// Session returns a session and when it ends, in nanoseconds of cluster time (0 = when it is destroyed);
// ErrSessionNotFound if it does not exist.
func (v View) Session(id string) (*record.Session, int64, error) {
	key, s := keys.SessionKey(id), new(record.Session)
	found, err := keys.Read(v, key, s)
	if err != nil {
		return nil, 0, err
	}
	if !found || s.Ending {
		return nil, 0, ErrSessionNotFound
	}
	if err := v.countHeld(s); err != nil {
		return nil, 0, err
	}
	deadline, err := v.deadline(key)
	return s, deadline, err
}

// countHeld corrects the count of a session's keys: the stored one is too high after keys
// were deleted by prefix.
func (v View) countHeld(s *record.Session) error {
	if s.Held == 0 {
		return nil
	}
	most := s.Held
	s.Held = 0
	return v.ScanKeys(keys.HeldKeys(s.Id), nil, func([]byte) error {
		if s.Held++; s.Held == most {
			return mvcc.ErrStop
		}
		return nil
	})
}

// Sessions calls fn for every session, ordered by id, with its end. mvcc.ErrStop ends it
// without an error.
func (v View) Sessions(fn func(s *record.Session, deadline int64) error) error {
	return v.Scan([]byte(keys.SessionPrefix), nil, func(stored, value []byte) error {
		s := new(record.Session)
		if err := keys.DecodeAt(stored, value, s); err != nil || s.Ending {
			return err
		}
		if err := v.countHeld(s); err != nil {
			return err
		}
		deadline, err := v.deadline(stored)
		if err != nil {
			return err
		}
		return fn(s, deadline)
	})
}

// Nodes returns the nodes that services and checks belong to, ordered by id.
func (v View) Nodes() (all []*record.Node, err error) {
	err = v.Scan([]byte(keys.NodePrefix), nil, func(stored, value []byte) error {
		n := new(record.Node)
		all = append(all, n)
		return keys.DecodeAt(stored, value, n)
	})
	return all, err
}

// UserEvents returns the newest user events, the oldest first.
func (v View) UserEvents() (all []*record.UserEvent, err error) {
	err = v.Scan([]byte(keys.UserEventPrefix), nil, func(stored, value []byte) error {
		if len(stored) == len(keys.UserEventPrefix) {
			return nil // the number of the newest one
		}
		e := new(record.UserEvent)
		all = append(all, e)
		return keys.DecodeAt(stored, value, e)
	})
	slices.SortFunc(all, func(a, b *record.UserEvent) int { return cmp.Compare(a.Seq, b.Seq) })
	return all, err
}

// NodeChecks calls fn for every check of a node, or of all nodes for "", ordered by
// node, then id. The checks of services are in their instances. mvcc.ErrStop ends it
// without an error.
func (v View) NodeChecks(node string, fn func(node string, c *record.Check) error) error {
	return v.scanChecks(keys.NodeChecks(node), func(node string, c *record.Check) error {
		if c.Ttl > 0 {
			l, err := v.lease(keys.NodeCheckKey(node, c.Id))
			if err != nil {
				return err
			}
			newestOutput(c, l)
		}
		return fn(node, c)
	})
}

func (v View) scanChecks(prefix []byte, fn func(node string, c *record.Check) error) error {
	return v.Scan(prefix, nil, func(stored, value []byte) error {
		c := new(record.Check)
		if err := keys.DecodeAt(stored, value, c); err != nil {
			return err
		}
		node, _, _ := keys.NodeCheckName(stored)
		return fn(node, c)
	})
}

// deadline returns the deadline of a subject's lease; 0 if it has none.
func (v View) deadline(subject []byte) (int64, error) {
	l, err := v.lease(subject)
	return l.GetDeadline(), err
}

// lease returns the lease of a subject; empty if it has none.
func (v View) lease(subject []byte) (*record.Lease, error) {
	l := new(record.Lease)
	_, err := keys.Read(v, keys.LeaseKey(subject), l)
	return l, err
}

// Held calls fn for each key that a session holds. The key is valid during the call.
func (v View) Held(session string, fn func(key []byte) error) error {
	prefix := keys.HeldKeys(session)
	return v.ScanKeys(prefix, nil, func(stored []byte) error { return fn(stored[len(prefix):]) })
}
