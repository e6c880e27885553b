package client

import (
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/apicall"
)

// The kinds of failure, for errors.Is. One *Error may be several of them.
var (
	// ErrNotFound: the key (or the member, the service, the session, the check, the route) does not
	// exist.
	ErrNotFound = apicall.ErrNotFound
	// ErrServiceNotFound: no such service, or no such instance of it. It is ErrNotFound, too.
	ErrServiceNotFound = apicall.ErrServiceNotFound
	// ErrServiceExpired: it was registered, and its TTL has passed: register again. It is
	// ErrNotFound, too.
	ErrServiceExpired = apicall.ErrServiceExpired
	// ErrSessionNotFound: no such session, because it was destroyed or its TTL has passed. It is
	// ErrNotFound, too.
	ErrSessionNotFound = apicall.ErrSessionNotFound
	// ErrCheckNotFound: no such check. It is ErrNotFound, too.
	ErrCheckNotFound = apicall.ErrCheckNotFound
	// ErrLockHeld: another session holds the key; Error.Session is that session.
	ErrLockHeld = apicall.ErrLockHeld
	// ErrLockDelay: the session that held the key has ended, and the key cannot be acquired yet;
	// Error.Wait is the rest of the lock delay.
	ErrLockDelay = apicall.ErrLockDelay
	// ErrNotHolder: the session does not hold the key; Error.Session is the one that does, if any.
	ErrNotHolder = apicall.ErrNotHolder
	// ErrLimitReached: the session holds as many keys as it may: Error.Limit.
	ErrLimitReached = apicall.ErrLimitReached
	// ErrRegistryFull: the registration would take the registry beyond its quota, Error.Limit.
	ErrRegistryFull = apicall.ErrRegistryFull
	// ErrCASConflict: a condition on a modify index did not hold; Error.ModifyIndex is the current
	// one.
	ErrCASConflict = apicall.ErrCASConflict
	// ErrNotInteger: an addition has found a value that is not a signed 64-bit decimal integer.
	ErrNotInteger = apicall.ErrNotInteger
	// ErrOverflow: the sum of an addition does not fit an int64.
	ErrOverflow = apicall.ErrOverflow
	// ErrCompacted: the index is older than the history; Error.OldestIndex is the oldest one that
	// can be read.
	ErrCompacted = apicall.ErrCompacted
	// ErrReset: the data was replaced under a watch (a restore). Read everything again, then watch
	// from that index.
	ErrReset = apicall.ErrReset
	// ErrOutcomeUnknown: a write may or may not have been applied.
	ErrOutcomeUnknown = apicall.ErrOutcomeUnknown
	// ErrNotApplied: a write was certainly not applied, now or later.
	ErrNotApplied = apicall.ErrNotApplied
	// ErrUnreachable: no connection to any address.
	ErrUnreachable = apicall.ErrUnreachable
	// ErrOverloaded: a queue of the node is full, or the key is overwritten too fast.
	ErrOverloaded = apicall.ErrOverloaded
	// ErrNoLeader: the cluster has no leader at the moment, or the node cannot reach it.
	ErrNoLeader = apicall.ErrNoLeader
	// ErrNotReady: the node is starting or catching up.
	ErrNotReady = apicall.ErrNotReady
	// ErrShuttingDown: the node is stopping.
	ErrShuttingDown = apicall.ErrShuttingDown
	// ErrDiskFull: the node is short of disk space.
	ErrDiskFull = apicall.ErrDiskFull
	// ErrTooLarge: a value, a batch or a transaction is over a limit; Error.Limit is that limit.
	ErrTooLarge = apicall.ErrTooLarge
	// ErrBadRequest: the request is invalid. This package or the server has refused it.
	ErrBadRequest = apicall.ErrBadRequest
	// ErrUnauthenticated: the token is missing, unknown or expired. ErrForbidden: the token does
	// not allow this; the message names the missing permission. A key that exists and one that does
	// not have the same error.
	ErrUnauthenticated = apicall.ErrUnauthenticated
	ErrForbidden       = apicall.ErrForbidden
	// ErrBootstrapped: the cluster has had its first management token already.
	ErrBootstrapped = apicall.ErrBootstrapped
	// ErrNotKonsul: the response is not from Konsul's API. After a write without an
	// error status it is ErrOutcomeUnknown, too.
	ErrNotKonsul = apicall.ErrNotKonsul
)

// Error is the error of a request: an error response of the server, or the reason why there is no
// response.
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
	// NewestIndex is the cluster's newest index, for the bad_request about an index above it.
	NewestIndex uint64
	// Session is the session that holds the key, for lock_held and not_holder; "" = none.
	Session string
	// Wait is the rest of the lock delay, for lock_delay.
	Wait time.Duration
	// Op is the number of the failed operation of a transaction; -1 = none.
	Op int
	// Address is the node that responded, or failed to.
	Address string
	// Proxy is the proxy between the client and the node, if the failure may be its own: no
	// connection, no response, or one that is not Konsul's.
	Proxy string
	// RetryAfter is the server's Retry-After; 0 = none.
	RetryAfter time.Duration

	origin apicall.Error
}

// Error returns the message, without the request, which callers know.
func (e *Error) Error() string { return e.internal().Error() }

// Unwrap returns the error of the network or the context, if there is one.
func (e *Error) Unwrap() error { return e.origin.Unwrap() }

// Is matches the sentinels of this package.
func (e *Error) Is(target error) bool { return e.internal().Is(target) }

// internal returns e in the form that package apicall classifies. It uses the exported fields, so
// that an Error which a test builds from a code matches the sentinels of that code.
func (e *Error) internal() *apicall.Error {
	in := e.origin
	in.Status, in.Code, in.Message = e.Status, e.Code, e.Message
	return &in
}

// IsNotFound reports whether a key, a service, a session, a check or a route does not exist.
func IsNotFound(err error) bool { return errors.Is(err, ErrNotFound) }

// IsLockHeld reports whether another session holds the key.
func IsLockHeld(err error) bool { return errors.Is(err, ErrLockHeld) }

// IsCASConflict reports whether a condition on a modify index did not hold.
func IsCASConflict(err error) bool { return errors.Is(err, ErrCASConflict) }

// IsUnknownOutcome reports whether a write may or may not have been applied.
func IsUnknownOutcome(err error) bool { return errors.Is(err, ErrOutcomeUnknown) }

// IsNotApplied reports whether a write was certainly not applied and may be tried again.
func IsNotApplied(err error) bool { return errors.Is(err, ErrNotApplied) }

// IsCompacted reports whether an index is older than the history.
func IsCompacted(err error) bool { return errors.Is(err, ErrCompacted) }

// IsReset reports whether the data was replaced under a watch.
func IsReset(err error) bool { return errors.Is(err, ErrReset) }

// IsUnreachable reports whether no connection could be made.
func IsUnreachable(err error) bool { return errors.Is(err, ErrUnreachable) }

// badRequest returns the error of a request that this package does not send.
func badRequest(format string, args ...any) *Error {
	return &Error{Code: apicall.CodeBadRequest, Message: fmt.Sprintf(format, args...), Op: -1}
}

// publicError converts an error of package apicall to an *Error. It returns nil for nil.
func publicError(err error) error {
	if failed, ok := errors.AsType[*apicall.Error](err); ok {
		return errorOf(failed)
	}
	return err
}

func errorOf(in *apicall.Error) *Error {
	e := &Error{
		Status:      in.Status,
		Code:        in.Code,
		Message:     in.Message,
		ModifyIndex: orZero(in.Body.ModifyIndex),
		Limit:       int64(orZero(in.Body.Limit)),
		OldestIndex: orZero(in.Body.OldestIndex),
		NewestIndex: orZero(in.Body.NewestIndex),
		Session:     in.Body.Session,
		Op:          -1,
		Address:     in.Address,
		Proxy:       in.Proxy,
		RetryAfter:  in.RetryAfter,
		origin:      *in,
	}
	e.Wait, _ = time.ParseDuration(in.Body.Wait) // 0 if it is missing
	if in.Body.Op != nil {
		e.Op = int(*in.Body.Op)
	}
	return e
}

func orZero(n *uint64) uint64 {
	if n == nil {
		return 0
	}
	return *n
}
