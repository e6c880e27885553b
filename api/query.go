package api

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
)

// maxParams bounds the parameters of a request: no endpoint has so many.
const maxParams = 16

// Query holds the parameters of a request. The handler must read every parameter: unknown ones are
// refused, because a misspelt cas would turn a conditional write into an unconditional one.
//
// A malformed parameter reads as a missing one. So the handler must call Done before it acts.
type Query struct {
	params []param
	err    error // the first refusal
}

type param struct {
	name, value string
	taken       bool
}

func (q *Query) parse(raw string) error {
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		if pair == "" {
			continue
		}
		name, value, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(name)
		if err != nil {
			return apierror.BadRequest("malformed query: %v", err)
		}
		value, err = url.QueryUnescape(value)
		if err != nil {
			return apierror.BadRequest("malformed query: %v", err)
		}
		if len(q.params) == maxParams {
			return apierror.BadRequest("more than %d parameters", maxParams)
		}
		if _, dup := q.find(name); dup && !repeatable(name) {
			return apierror.BadRequest("parameter %q is given twice", name)
		}
		q.params = append(q.params, param{name: name, value: value})
	}
	return nil
}

// repeatable reports whether a parameter may be given more than once.
func repeatable(name string) bool { return name == "tag" || name == "meta" }

func (q *Query) find(name string) (*param, bool) {
	for i := range q.params {
		if q.params[i].name == name {
			return &q.params[i], true
		}
	}
	return nil, false
}

// Empty reports whether the request has no parameters.
func (q *Query) Empty() bool { return len(q.params) == 0 }

// Text returns a parameter and marks it as read; "" if there is none.
func (q *Query) Text(name string) string {
	v, _ := q.Lookup(name)
	return v
}

// Lookup is Text, and also reports whether the parameter is given.
func (q *Query) Lookup(name string) (string, bool) {
	p, ok := q.find(name)
	if !ok {
		return "", false
	}
	p.taken = true
	return p.value, true
}

// remove returns a parameter and hides it from the handler; "" if there is none.
func (q *Query) remove(name string) string {
	i := slices.IndexFunc(q.params, func(p param) bool { return p.name == name })
	if i < 0 {
		return ""
	}
	value := q.params[i].value
	q.params = slices.Delete(q.params, i, i+1)
	return value
}

// Peek returns a parameter without marking it as read; "" if there is none.
func (q *Query) Peek(name string) string {
	if p, ok := q.find(name); ok {
		return p.value
	}
	return ""
}

// Texts returns all values of a repeatable parameter.
func (q *Query) Texts(name string) (values []string) {
	for i := range q.params {
		if p := &q.params[i]; p.name == name {
			p.taken = true
			values = append(values, p.value)
		}
	}
	return values
}

// Flag returns a boolean parameter; "?raw" is the same as "?raw=true". It ignores case, because
// Python programs send "True".
func (q *Query) Flag(name string) bool {
	v, given := q.Lookup(name)
	switch strings.ToLower(v) {
	case "", "true", "1":
		return given
	case "false", "0":
		return false
	}
	q.Refuse("parameter %s must be true or false", name)
	return false
}

// Number returns a parameter that is a non-negative integer.
func (q *Query) Number(name string) (n uint64, given bool) {
	v, given := q.Lookup(name)
	if !given {
		return 0, false
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		q.Refuse("parameter %s must be a whole number from 0 to 18446744073709551615", name)
		return 0, false
	}
	return n, true
}

// Point returns a parameter that selects a state of the history; the zero Point if it is missing.
func (q *Query) Point(name string) wire.Point {
	v, given := q.Lookup(name)
	if !given {
		return wire.Point{}
	}
	p, err := wire.ParsePoint(v)
	if before, offset, ok := strings.CutLast(v, " "); err != nil && ok {
		// The plus sign of a time zone becomes a space unless the client has escaped it.
		if p, err := wire.ParsePoint(before + "+" + offset); err == nil {
			return p
		}
	}
	if err != nil {
		q.Refuse("parameter %s %v", name, err)
	}
	return p
}

// Duration returns a parameter that is a duration, such as "30s".
func (q *Query) Duration(name string) (d time.Duration, given bool) {
	v, given := q.Lookup(name)
	if !given {
		return 0, false
	}
	d, err := wire.ParseDuration(v)
	if err != nil {
		q.Refuse("parameter %s %v", name, err)
	}
	return d, err == nil
}

// Refuse makes Done return a bad request, unless there is an earlier refusal.
func (q *Query) Refuse(format string, args ...any) { q.Check(apierror.BadRequest(format, args...)) }

// Check is Refuse for the result of a check, which may be nil.
func (q *Query) Check(err error) { q.err = cmp.Or(q.err, err) }

// Done returns the first refusal, or an error if the handler has not read a parameter.
func (q *Query) Done() error {
	if q.err != nil {
		return q.err
	}
	for _, p := range q.params {
		if !p.taken {
			return apierror.BadRequest("unknown parameter %q%s", p.name, paramHints[p.name])
		}
	}
	return nil
}

// paramHints has hints for parameters of other stores and of other requests.
var paramHints = map[string]string{
	"recurse":    inList,
	"keys":       inList,
	"stale":      "; a stale read has consistency=stale",
	"consistent": "; reads are linearizable unless they have consistency=stale",
	"message":    "; remove it: only a write of keys takes a message, and in POST /bulk only a txn does",
	"passing":    "; healthy services have healthy=true",
	"wait":       "; only a blocking read (index=N), a watch and an acquisition (acquire=SESSION) wait",
}

const inList = "; keys that start with P are listed by GET /kv?prefix=P"
