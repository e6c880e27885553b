// Package convert translates between the registry's records and the types of package wire. The two
// directions of a type are in one file, so that a new field is added in one place.
//
// This package is not meant for other modules: its API may change in any release.
package convert

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
)

// ParseRegistration returns an instance of the service name, with the defaults of the native API.
// The operation that registers it checks the limits.
func ParseRegistration(name string, reg wire.Registration) (*record.Service, error) {
	switch {
	case reg.Port == nil:
		return nil, apierror.BadRequest("port is missing")
	case *reg.Port < 0 || *reg.Port > math.MaxUint16:
		return nil, apierror.BadRequest("port must be a whole number from 0 to 65535")
	}
	s := &record.Service{
		Name:    name,
		Id:      valueOr(reg.ID, name),
		Address: reg.Address,
		Port:    uint32(*reg.Port),
		Tags:    reg.Tags,
		Meta:    record.PairsOf(reg.Meta),
		Ttl:     int64(reg.TTL),
	}
	for i, spec := range reg.Checks {
		check, err := ParseCheck(fmt.Sprintf("checks[%d].", i), spec)
		if err != nil {
			return nil, err
		}
		s.Checks = append(s.Checks, check)
	}
	return s, cmp.Or(apierror.CheckID("id", s.Id), CheckInstanceAddresses(s))
}

// InstanceFields is the inverse of ParseRegistration, without the id and the checks. Tags and Meta
// are not nil, because responses always have them.
func InstanceFields(s *record.Service) wire.InstanceFields {
	return wire.InstanceFields{
		Address: s.Address,
		Port:    new(int(s.Port)),
		Tags:    append([]string{}, s.Tags...),
		Meta:    record.MapOf(s.Meta),
		TTL:     wire.Duration(s.Ttl),
	}
}

// Instance returns an instance with its checks, as the caller may read it.
func Instance(c *service.Caller, in registry.Instance) wire.Instance {
	out := wire.Instance{
		Name:           in.Name,
		ID:             in.Id,
		InstanceFields: InstanceFields(in.Service),
		ExpiresIn:      ExpiresIn(c, in.Deadline),
		CreateIndex:    in.CreateIndex,
		ModifyIndex:    in.ModifyIndex,
		Node:           in.Node,
		Healthy:        in.Healthy(),
		Checks:         make([]wire.Check, len(in.Checks)),
	}
	if len(in.Data) > 0 {
		out.Data, out.DataEncoding = wire.Encode(in.Data)
	}
	for i, check := range in.Checks {
		out.Checks[i] = Check(c, in.Name, check)
	}
	return out
}

// ExpiresIn returns the time until a deadline in cluster time; nil if the deadline is 0. It returns
// 0 for a deadline in the past, which the next tick enforces.
func ExpiresIn(c *service.Caller, deadline int64) *wire.Duration {
	if deadline == 0 {
		return nil
	}
	return new(wire.Duration(max(time.Duration(deadline-c.Now()), 0).Truncate(time.Millisecond)))
}

func valueOr[T any](p *T, otherwise T) T {
	if p == nil {
		return otherwise
	}
	return *p
}
