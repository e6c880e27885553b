package api

import (
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Defaults of an active check.
const (
	defaultInterval = 10 * time.Second
	defaultTimeout  = 5 * time.Second
)

var checkKinds = map[command.Check_Kind]string{
	command.Check_TTL: "ttl", command.Check_HTTP: "http", command.Check_TCP: "tcp", command.Check_PASSIVE: "passive",
}

var checkStatuses = map[command.Check_Status]string{
	command.Check_PASSING: "passing", command.Check_WARNING: "warning", command.Check_CRITICAL: "critical",
}

func readStatus(r *jsonwire.Reader, where string) (command.Check_Status, error) {
	text, err := r.String()
	if err != nil {
		return 0, err
	}
	for status, name := range checkStatuses {
		if name == text {
			return status, nil
		}
	}
	return 0, badRequest("%sstatus must be passing, warning or critical", where)
}

// readChecks reads the checks of a registration.
func readChecks(r *jsonwire.Reader) (checks []*command.Check, err error) {
	err = r.Array(func() error {
		if len(checks) == command.MaxChecks {
			return tooLarge("number of checks", command.MaxChecks)
		}
		check, err := readCheck(r, fmt.Sprintf("checks[%d].", len(checks)))
		checks = append(checks, check)
		return err
	})
	return checks, err
}

// checkReader reads the definition of a check.
type checkReader struct {
	check command.Check
	where string // before the names of fields, for errors
	kinds int    // how many of ttl, http, tcp and passive are there
	timed bool   // a timeout is given
}

// readCheck reads one check and fills in the defaults.
func readCheck(r *jsonwire.Reader, where string) (*command.Check, error) {
	cr := checkReader{where: where}
	if err := r.Object(func(name []byte) error { return cr.field(r, name) }); err != nil {
		return nil, err
	}
	c := &cr.check
	if cr.kinds != 1 {
		return nil, badRequest("%sttl, http, tcp or passive: a check has exactly one of them", where)
	}
	if c.Id == "" {
		c.Id = checkKinds[c.Kind]
	}
	if !nodeRuns(c.Kind) {
		return c, nil
	}
	if c.Interval == 0 {
		c.Interval = int64(defaultInterval)
	}
	if !cr.timed {
		c.Timeout = min(int64(defaultTimeout), c.Interval)
	}
	return c, nil
}

func (cr *checkReader) field(r *jsonwire.Reader, name []byte) (err error) {
	c := &cr.check
	switch string(name) {
	case "id":
		if c.Id, err = r.String(); err == nil {
			err = checkID(cr.where+"id", c.Id)
		}
	case "name":
		c.Name, err = r.String()
	case "ttl":
		cr.kinds, c.Kind = cr.kinds+1, command.Check_TTL
		c.Ttl, err = readDuration(r, cr.where+"ttl")
	case "http":
		cr.kinds, c.Kind = cr.kinds+1, command.Check_HTTP
		c.Target, err = r.String()
	case "tcp":
		cr.kinds, c.Kind = cr.kinds+1, command.Check_TCP
		c.Target, err = r.String()
	case "passive":
		cr.kinds, c.Kind = cr.kinds+1, command.Check_PASSIVE
		var passive bool
		if passive, err = r.Bool(); err == nil && !passive {
			err = badRequest("%spassive must be true or left out", cr.where)
		}
	case "interval":
		c.Interval, err = readDuration(r, cr.where+"interval")
		if err == nil && c.Interval == 0 {
			err = badRequest("%sinterval must not be 0", cr.where)
		}
	case "timeout":
		cr.timed = true
		c.Timeout, err = readDuration(r, cr.where+"timeout")
	case "passing_after":
		c.PassingAfter, err = readCount(r)
	case "critical_after":
		c.CriticalAfter, err = readCount(r)
	case "status":
		c.Status, err = readStatus(r, cr.where)
	default:
		return r.Unknown(name)
	}
	return err
}

// readCount reads a small number; what is too large for it is too large for all limits.
func readCount(r *jsonwire.Reader) (uint32, error) {
	n, err := r.Uint()
	return uint32(min(n, math.MaxInt32)), err
}

// appendChecks appends the checks of an instance of a service.
func (c *call) appendChecks(dst []byte, service string, checks []*record.Check) []byte {
	owner := c.who.AllowsName(acl.Services, []byte(service), acl.Write)
	dst = append(dst, `,"checks":[`...)
	for i, check := range checks {
		dst = append(appendCheck(append(append(dst, comma(i)...), '{'), check, owner), '}')
	}
	return append(dst, ']')
}

// nodeRuns reports whether a node runs the checks of a kind. Clients report the results of the others.
func nodeRuns(kind command.Check_Kind) bool {
	return kind == command.Check_HTTP || kind == command.Check_TCP
}

// appendReported appends the definition of a check that no node runs.
func appendReported(dst []byte, c *record.Check) []byte {
	if command.Check_Kind(c.Kind) == command.Check_PASSIVE {
		return append(dst, `,"passive":true`...)
	}
	return appendTTL(dst, c.Ttl)
}

// appendCheck appends the state and the definition of a check, without braces. What a node has read from a
// check's target is only for the owner: it may come from where only the node gets to.
func appendCheck(dst []byte, c *record.Check, owner bool) []byte {
	kind := command.Check_Kind(c.Kind)
	output := c.Output
	if nodeRuns(kind) && !owner {
		output = ""
	}
	dst = appendString(dst, `"id":`, c.Id)
	dst = appendString(dst, `,"name":`, c.Name)
	dst = appendString(dst, `,"kind":`, checkKinds[kind])
	dst = appendString(dst, `,"status":`, checkStatuses[command.Check_Status(c.Status)])
	dst = appendString(dst, `,"output":`, output)
	dst = appendUint(dst, `,"create_index":`, c.CreateIndex)
	dst = appendUint(dst, `,"modify_index":`, c.ModifyIndex)
	if !nodeRuns(kind) {
		return appendReported(dst, c)
	}
	dst = appendString(dst, `,"`+checkKinds[kind]+`":`, command.ShownTarget(c.Target))
	dst = appendDuration(dst, `,"interval":`, time.Duration(c.Interval))
	dst = appendDuration(dst, `,"timeout":`, time.Duration(c.Timeout))
	if c.PassingAfter > 1 {
		dst = appendUint(dst, `,"passing_after":`, uint64(c.PassingAfter))
	}
	if c.CriticalAfter > 1 {
		dst = appendUint(dst, `,"critical_after":`, uint64(c.CriticalAfter))
	}
	return dst
}

// checkResult is the body of an update of a check.
type checkResult struct {
	status command.Check_Status
	output string
}

func (c *call) readResult() (res checkResult, err error) {
	r, err := c.readJSON("result", maxAdminBody)
	if err != nil {
		return res, err
	}
	err = r.Object(func(name []byte) (err error) {
		switch string(name) {
		case "status":
			res.status, err = readStatus(r, "")
		case "output":
			res.output, err = r.String()
		default:
			return r.Unknown(name)
		}
		return err
	})
	if err == nil {
		err = r.End()
	}
	if err == nil && res.status == 0 {
		err = badRequest("status is missing")
	}
	res.output = command.CutOutput(res.output)
	return res, err
}

// sendChecked answers an update of a check; c.out already has the fields that identify it.
func (c *call) sendChecked(check string, status command.Check_Status) error {
	c.out = appendString(c.out, `,"check":`, check)
	c.out = appendString(c.out, `,"status":`, checkStatuses[status])
	c.out = append(c.out, '}')
	return c.json(http.StatusOK)
}
