package apicall

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// The kinds of failure, for errors.Is. Package client exports and documents those that its calls
// return.
var (
	ErrNotFound          = errors.New("not found")
	ErrServiceNotFound   = errors.New("service not found")
	ErrServiceExpired    = errors.New("service expired")
	ErrSessionNotFound   = errors.New("session not found")
	ErrCheckNotFound     = errors.New("check not found")
	ErrLockHeld          = errors.New("lock held")
	ErrLockDelay         = errors.New("lock delay")
	ErrNotHolder         = errors.New("not the holder")
	ErrLimitReached      = errors.New("limit reached")
	ErrRegistryFull      = errors.New("registry full")
	ErrHostConflict      = errors.New("host conflict")
	ErrCASConflict       = errors.New("cas conflict")
	ErrWithheld          = errors.New("withheld")
	ErrNotInteger        = errors.New("not an integer")
	ErrOverflow          = errors.New("integer overflow")
	ErrCompacted         = errors.New("index compacted")
	ErrReset             = errors.New("data was replaced")
	ErrOutcomeUnknown    = errors.New("outcome unknown")
	ErrNotApplied        = errors.New("not applied")
	ErrUnreachable       = errors.New("unreachable")
	ErrOverloaded        = errors.New("overloaded")
	ErrNoLeader          = errors.New("no leader")
	ErrNotReady          = errors.New("not ready")
	ErrRemoved           = errors.New("removed from the cluster")
	ErrShuttingDown      = errors.New("shutting down")
	ErrDiskFull          = errors.New("disk full")
	ErrTooLarge          = errors.New("too large")
	ErrBadRequest        = errors.New("bad request")
	ErrUnauthenticated   = errors.New("unauthenticated")
	ErrForbidden         = errors.New("forbidden")
	ErrIssuerUnavailable = errors.New("issuer unavailable")
	ErrBootstrapped      = errors.New("bootstrapped already")
	ErrNotKonsul         = errors.New("not a Konsul response")
)

// Codes made by this package; all others are the server's.
const (
	codeBadRequest      = "bad_request"
	codeUnauthenticated = "unauthenticated"
	CodeUnreachable     = "unreachable"
	CodeConnectionLost  = "connection_lost"
	CodeOutcomeUnknown  = "outcome_unknown"
)

// codes maps the API's codes to sentinels, and says whether nothing was applied and the same
// request may succeed later (docs/http-api.md: 429 and 503).
var codes = map[string]struct {
	sentinels  []error
	notApplied bool
}{
	"key_not_found":        {is(ErrNotFound), false},
	"service_not_found":    {is(ErrServiceNotFound, ErrNotFound), false},
	"service_expired":      {is(ErrServiceExpired, ErrNotFound), false},
	"session_not_found":    {is(ErrSessionNotFound, ErrNotFound), false},
	"check_not_found":      {is(ErrCheckNotFound, ErrNotFound), false},
	"token_not_found":      {is(ErrNotFound), false},
	"policy_not_found":     {is(ErrNotFound), false},
	"login_rule_not_found": {is(ErrNotFound), false},
	"not_found":            {is(ErrNotFound), false},
	"member_not_found":     {is(ErrNotFound), false},
	"cas_conflict":         {is(ErrCASConflict), false},
	"exists":               {is(ErrCASConflict), false}, // the condition was that the key does not exist
	wire.CodeWithheld:      {is(ErrWithheld), false},
	"not_integer":          {is(ErrNotInteger), false},
	"overflow":             {is(ErrOverflow), false},
	"lock_held":            {is(ErrLockHeld), false},
	"lock_delay":           {is(ErrLockDelay), false},
	"not_holder":           {is(ErrNotHolder), false},
	"limit_reached":        {is(ErrLimitReached), false},
	"registry_full":        {is(ErrRegistryFull), false},
	"host_conflict":        {is(ErrHostConflict), false},
	"compacted":            {is(ErrCompacted), false},
	"reset":                {is(ErrReset), false},
	"too_large":            {is(ErrTooLarge), false},
	codeUnauthenticated:    {is(ErrUnauthenticated), false},
	"forbidden":            {is(ErrForbidden), false},
	"acl_bootstrapped":     {is(ErrBootstrapped), false},
	codeBadRequest:         {is(ErrBadRequest), false},
	CodeOutcomeUnknown:     {is(ErrOutcomeUnknown), false},
	CodeUnreachable:        {is(ErrUnreachable), true},
	"overloaded":           {is(ErrOverloaded), true},
	"no_leader":            {is(ErrNoLeader), true},
	"not_ready":            {is(ErrNotReady), true},
	"shutting_down":        {is(ErrShuttingDown), true},
	"disk_full":            {is(ErrDiskFull), true},
	"not_formed":           {is(ErrNotReady), true},
	"issuer_unavailable":   {is(ErrIssuerUnavailable), true},
	"audit_failed":         {nil, true},
	"transfer_failed":      {nil, true},
}

func is(sentinels ...error) []error { return sentinels }

// Error is the error of a request: an error response of the server, or the reason why there is no
// response. It is public as client.Error, whose comment lists the exported fields.
type Error struct {
	// Status is the HTTP status; 0 = no response, or one from inside a watch.
	Status int
	// Code is the machine-readable reason, as in the HTTP API, or "unreachable"
	// (nothing was sent) or "connection_lost" (a read without a response).
	Code string
	// Message is the text of the error.
	Message string
	// ModifyIndex is the key's current one, for cas_conflict and errors of locks; 0 = the key does
	// not exist.
	ModifyIndex uint64
	// Limit is the limit that was exceeded, for too_large, limit_reached and registry_full.
	Limit int64
	// OldestIndex is the oldest index that can be read, for compacted.
	OldestIndex uint64
	// OldestTime is the oldest time that can be read, for compacted if the request has a time.
	OldestTime time.Time
	// NewestIndex is the cluster's newest index, for the bad_request about an index above it.
	NewestIndex uint64
	// Written is how many keys an import, an apply, an undo or a rollback wrote before it failed.
	Written uint64
	// Index names the unfinished change that has these keys; 0 = none, or unknown.
	Index uint64
	// Session is the session that holds the key, for lock_held and not_holder; "" = none.
	Session string
	// Wait is the rest of the lock delay, for lock_delay.
	Wait time.Duration
	// Op is the number of the failed operation of a transaction; -1 = none.
	Op int
	// Address is the node that responded, or failed to.
	Address string
	// Proxy is the proxy between the client and the node, if the failure may be its own: no
	// connection, no response, or one that is not Konsul's. For a load balancer it equals Address.
	Proxy string
	// RetryAfter is the server's Retry-After; 0 = none.
	RetryAfter time.Duration

	result        []byte // the body of withheld, which also has the call's result
	cause         error
	detail        error // a sentinel that is more specific than Code, or nil
	write         bool
	partly        bool // see MarkPartlyApplied
	isResult      bool // see hasResult
	foreign       bool // ErrNotKonsul
	ofLogin       bool // ErrLogin
	includesCause bool // Message includes the text of cause
}

// Error returns the message, without the request, which callers know.
func (e *Error) Error() string {
	text := cmp.Or(e.Message, strings.ReplaceAll(e.Code, "_", " "))
	if e.Status != 0 {
		text += fmt.Sprintf(" (%s, HTTP %d)", e.Code, e.Status)
	}
	if e.cause != nil && !e.includesCause {
		text += ": " + e.cause.Error()
	}
	return text
}

// Unwrap returns the error of the network or the context, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// Is matches the sentinels of this package.
func (e *Error) Is(target error) bool {
	kind := codes[e.Code]
	switch target {
	case e.detail:
		return true
	case ErrNotKonsul:
		return e.foreign
	case ErrLogin:
		return e.ofLogin
	case ErrNotApplied:
		return kind.notApplied && !e.partly
	case ErrOutcomeUnknown:
		// A 5xx status may come from a proxy after the node has applied the write. Only a code of
		// the API proves that nothing has changed.
		unchanged := kind.notApplied || e.isFileError()
		failedWrite := e.write && e.Status >= 500
		return e.Code == CodeOutcomeUnknown || (failedWrite && !unchanged)
	default:
		return slices.Contains(kind.sentinels, target)
	}
}

// MarkPartlyApplied records that a failed request, such as an import, may have changed some data.
// Then err does not match ErrNotApplied, whatever its code.
func MarkPartlyApplied(err error) {
	if failed, ok := errors.AsType[*Error](err); ok {
		failed.partly = true
	}
}

// isFileError reports whether the node could not read or write a file. The cluster's data is
// unchanged.
func (e *Error) isFileError() bool { return e.Code == "permission" || e.Code == "file_error" }

// BadRequest returns the error of an invalid request, which is not sent.
func BadRequest(format string, args ...any) *Error {
	return &Error{Code: codeBadRequest, Message: fmt.Sprintf(format, args...), Op: -1}
}

// Withheld returns the error of a call that sends no write, because its dry run has conflicts.
func Withheld() *Error {
	const text = "nothing is written, because keys have changed since or are locked"
	return &Error{Status: http.StatusConflict, Code: wire.CodeWithheld, Message: text, Op: -1}
}

// DecodeError returns the *Error for an error response. If the body is not the server's JSON
// (such as a proxy's page), the message is the text of the status.
func DecodeError(status int, header http.Header, body []byte) *Error {
	// net/http's own response
	if status == http.StatusBadRequest && bytes.Contains(body, []byte("HTTP request to an HTTPS server")) {
		return &Error{
			Code:    CodeUnreachable,
			Message: "nothing was sent: " + ErrSpeaksHTTPS.Error(),
			detail:  ErrSpeaksHTTPS,
			Op:      -1,
		}
	}
	var b wire.Error
	_ = json.Unmarshal(body, &b) // a detail of the wrong type must not hide the code
	e := &Error{Status: status, RetryAfter: retryAfter(header), isResult: hasResult(status, header), Op: -1}
	if b.Code == "" {
		e.Code = fmt.Sprintf("http_%d", status)
		e.foreign = true
		e.Message = http.StatusText(status)
		if status == http.StatusRequestEntityTooLarge {
			e.detail = ErrTooLarge
		}
		return e
	}
	e.Code = b.Code
	e.Message = b.Text
	e.Session = b.Session
	e.ModifyIndex = orZero(b.ModifyIndex)
	e.Limit = int64(orZero(b.Limit))
	e.OldestIndex = orZero(b.OldestIndex)
	e.OldestTime, _ = wire.ParseTime(b.OldestTime) // zero if it is missing
	e.NewestIndex = orZero(b.NewestIndex)
	e.Written = orZero(b.KV)
	e.Index = orZero(b.Index)
	e.Wait, _ = wire.ParseDuration(b.Wait) // 0 if it is missing
	if b.Code == wire.CodeWithheld {
		e.result, e.isResult = body, true
	}
	if b.Removed {
		e.detail = ErrRemoved
	}
	if b.Op != nil {
		e.Op = int(*b.Op)
	}
	return e
}

func orZero(n *uint64) uint64 {
	if n == nil {
		return 0
	}
	return *n
}

// retryAfter reads the header's seconds; the date form is not used by Konsul.
func retryAfter(header http.Header) time.Duration {
	seconds, err := strconv.ParseUint(header.Get("Retry-After"), 10, 16)
	if err != nil {
		return 0
	}
	return time.Duration(seconds) * time.Second
}
