// Package registry is the state of the registry: services, checks, nodes and sessions. The
// operations on it are in service/registry; a file that needs both imports this package as
// registrystate.
//
// A State has the services, checks and nodes in memory, and a Follower keeps it up to date; see
// service/registry/DESIGN.md. The package has the only definition of health (health.go). A record
// expires when a tick removes it. Until then every view has it, regardless of the time.
package registry

import (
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

// View reads sessions, user events and single records of the registry from the engine.
type View struct{ *mvcc.View }

// Of returns a View of v.
func Of(v *mvcc.View) View { return View{v} }

// Instance returns one instance of a service, without its lease and those of its checks; nil if
// there is none.
func (v View) Instance(name, id string) (*record.Service, error) {
	s := new(record.Service)
	if found, err := keys.Read(v, keys.ServiceKey(name, id), s); err != nil || !found {
		return nil, err
	}
	return s, nil
}

// Node returns a node as State.Node does.
func (v View) Node(id string) (*record.Node, error) {
	n := new(record.Node)
	if found, err := keys.Read(v, keys.NodeKey(id), n); err != nil || !found {
		return unregistered(id), err
	}
	return n, nil
}

// NodeCheck returns a check of a node, without its lease; nil if there is none.
func (v View) NodeCheck(node, id string) (*record.Check, error) {
	c := new(record.Check)
	if found, err := keys.Read(v, keys.NodeCheckKey(node, id), c); err != nil || !found {
		return nil, err
	}
	return c, nil
}

// GetService returns the data of the instance that has the service's name for an id, or else of the
// first one. Errors: ErrServiceExpired, ErrServiceNotFound.
func (v View) GetService(name string) ([]byte, error) {
	state, err := Load(v.View, name)
	if err != nil {
		return nil, err
	}
	var first *Instance
	for in := range state.Instances(name) {
		if first == nil || in.Id == name {
			first = &in
		}
	}
	if first != nil {
		return first.Bytes()
	}
	gone := false
	err = v.ScanKeys(keys.GoneInstances(name), nil, func([]byte) error {
		gone = true
		return mvcc.ErrStop
	})
	switch {
	case err != nil:
		return nil, err
	case gone:
		return nil, ErrServiceExpired
	}
	return nil, ErrServiceNotFound
}

// Bytes returns an instance as Engine.GetService does: the data that it was
// registered with, or, if it was registered with fields, these as JSON.
func (in *Instance) Bytes() ([]byte, error) {
	hasFields := in.Id != in.Name || in.Address != "" || in.Port != 0 || len(in.Tags) > 0 || len(in.Meta) > 0
	if len(in.Data) > 0 || !hasFields {
		return in.Data, nil
	}
	out := struct {
		Name    string            `json:"name"`
		ID      string            `json:"id"`
		Address string            `json:"address"`
		Port    uint32            `json:"port"`
		Tags    []string          `json:"tags"`
		Meta    map[string]string `json:"meta"`
	}{in.Name, in.Id, in.Address, in.Port, in.Tags, record.MapOf(in.Meta)}
	if out.Tags == nil {
		out.Tags = []string{}
	}
	return json.Marshal(out)
}

// ServiceNames returns the names of services that have an instance, in byte order.
func (v View) ServiceNames() ([]string, error) {
	state, err := Load(v.View, "")
	if err != nil {
		return nil, err
	}
	names := []string{}
	for service := range state.Services("") {
		names = append(names, service.Name)
	}
	slices.Sort(names)
	return names, nil
}

// Session returns a session and when it ends, in nanoseconds of cluster time (0 = when it is
// destroyed); ErrSessionNotFound if it does not exist.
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
		s.Held++
		if s.Held == most {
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

// deadline returns the deadline of a subject's lease; 0 if it has none.
func (v View) deadline(subject []byte) (int64, error) {
	l := new(record.Lease)
	_, err := keys.Read(v, keys.LeaseKey(subject), l)
	return l.Deadline, err
}

// Held calls fn for each key that a session holds. The key is valid during the call.
func (v View) Held(session string, fn func(key []byte) error) error {
	prefix := keys.HeldKeys(session)
	return v.ScanKeys(prefix, nil, func(stored []byte) error { return fn(stored[len(prefix):]) })
}
