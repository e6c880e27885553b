package convert

import (
	"math"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/registry"
)

// The defaults of a check that a node runs.
const (
	defaultInterval = wire.Duration(10 * time.Second)
	defaultTimeout  = wire.Duration(5 * time.Second)
)

// ParseCheck returns a check with the defaults of the native API. Errors have path before the name
// of a field.
func ParseCheck(path string, spec wire.CheckSpec) (*record.Check, error) {
	kind, err := kindOf(path, spec.CheckFields)
	if err != nil {
		return nil, err
	}
	c := &record.Check{
		Id:            valueOr(spec.ID, kind.Name()),
		Name:          spec.Name,
		Kind:          kind,
		Target:        spec.HTTP + spec.TCP + spec.GRPC,
		Tls:           spec.TLS,
		TlsServerName: spec.TLSServerName,
		TlsSkipVerify: spec.TLSSkipVerify,
		Ttl:           int64(spec.TTL),
		PassingAfter:  uint32(min(spec.PassingAfter, math.MaxInt32)), // still above the limit
		CriticalAfter: uint32(min(spec.CriticalAfter, math.MaxInt32)),
	}
	if c.Active() {
		interval := valueOr(spec.Interval, defaultInterval)
		c.Interval = int64(interval)
		c.Timeout = int64(valueOr(spec.Timeout, min(defaultTimeout, interval)))
	} else if spec.Interval != nil || spec.Timeout != nil {
		return nil, apierror.BadRequest("%sinterval and timeout are only for a check with http, tcp or grpc", path)
	}
	if spec.Status != nil {
		c.Status, err = ParseStatus(path, *spec.Status)
		if err != nil {
			return nil, err
		}
	}
	return c, apierror.CheckID(path+"id", c.Id)
}

func kindOf(path string, f wire.CheckFields) (record.Check_Kind, error) {
	var kinds []record.Check_Kind
	for kind, given := range [...]bool{
		record.Check_TTL:     f.TTL != 0,
		record.Check_HTTP:    f.HTTP != "",
		record.Check_TCP:     f.TCP != "",
		record.Check_GRPC:    f.GRPC != "",
		record.Check_PASSIVE: valueOr(f.Passive, false),
	} {
		if given {
			kinds = append(kinds, record.Check_Kind(kind))
		}
	}
	if len(kinds) != 1 {
		return 0, apierror.BadRequest("%sttl, http, tcp, grpc or passive: "+
			"set exactly one of them, to a value that is not empty", path)
	}
	return kinds[0], nil
}

// ParseStatus returns the status with a name. An error has path before the name of the field.
func ParseStatus(path, name string) (record.Status, error) {
	status, ok := record.ParseStatus(name)
	if !ok {
		return 0, apierror.BadRequest("%sstatus must be passing, warning or critical", path)
	}
	return status, nil
}

// CheckFields is the inverse of ParseCheck, without id, name and status. The target may have
// secrets.
func CheckFields(c *record.Check) wire.CheckFields {
	f := wire.CheckFields{
		TTL: wire.Duration(c.Ttl), PassingAfter: uint64(c.PassingAfter), CriticalAfter: uint64(c.CriticalAfter),
		TLS: c.Tls, TLSServerName: c.TlsServerName, TLSSkipVerify: c.TlsSkipVerify,
	}
	switch c.Kind {
	case record.Check_PASSIVE:
		f.Passive = new(true)
	case record.Check_HTTP:
		f.HTTP = c.Target
	case record.Check_TCP:
		f.TCP = c.Target
	case record.Check_GRPC:
		f.GRPC = c.Target
	}
	if c.Active() {
		f.Interval = new(wire.Duration(c.Interval))
		f.Timeout = new(wire.Duration(c.Timeout))
	}
	return f
}

// Check returns a check of the service name, or of a node if name is empty, as the caller may read
// it. It does not set the check's owner.
func Check(c *service.Caller, name string, check *record.Check) wire.Check {
	f := CheckFields(check)
	f.HTTP = registry.ShownTarget(f.HTTP)
	f.TCP = registry.ShownTarget(f.TCP)
	if f.PassingAfter == 1 { // responses omit the default
		f.PassingAfter = 0
	}
	if f.CriticalAfter == 1 {
		f.CriticalAfter = 0
	}
	return wire.Check{
		ID:          check.Id,
		Name:        check.Name,
		Kind:        check.Kind.Name(),
		Status:      check.Status.Name(),
		Output:      registry.CheckOutput(c, name, check),
		CreateIndex: check.CreateIndex,
		ModifyIndex: check.ModifyIndex,
		CheckFields: f,
	}
}
