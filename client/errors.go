package client

import (
	"errors"

	"github.com/neogan74/konsul/client/apicall"
)

// The kinds of failure, for errors.Is. One *Error may be several of them.
var (
	// ErrNotFound: the key (or the member, the service, the session, the check, the route) does not
	// exist.
	ErrNotFound = apicall.ErrNotFound
	// ErrServiceNotFound: no such service, or no such instance of it. It is ErrNotFound, too.
	ErrServiceNotFound = apicall.ErrServiceNotFound
	// ErrServiceExpired: the instance's TTL has passed, or it was critical for too long: register
	// again. It is ErrNotFound, too.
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
	// ErrWithheld: an undo, a rollback or an apply has written nothing, because keys have changed
	// or are locked. The call also returns its result, which names them.
	ErrWithheld = apicall.ErrWithheld
	// ErrNotInteger: an addition has found a value that is not a signed 64-bit decimal integer.
	ErrNotInteger = apicall.ErrNotInteger
	// ErrOverflow: the sum of an addition does not fit an int64.
	ErrOverflow = apicall.ErrOverflow
	// ErrCompacted: the index is older than the history; Error.OldestIndex is the oldest one that
	// can be read.
	ErrCompacted = apicall.ErrCompacted
	// ErrReset: a restore has replaced the data under a watch, or the index of the call belongs to
	// another cluster. Read everything again, then continue from that index.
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
	// If a proxy has refused the request, Error.Proxy is set instead.
	ErrTooLarge = apicall.ErrTooLarge
	// ErrBadRequest: the request is invalid. This package or the server has refused it.
	ErrBadRequest = apicall.ErrBadRequest
	// ErrUnauthenticated: the token is missing, unknown or expired. ErrForbidden: the token does
	// not allow this; the message names the missing permission. A key that exists and one that does
	// not have the same error.
	ErrUnauthenticated = apicall.ErrUnauthenticated
	ErrForbidden       = apicall.ErrForbidden
	// ErrIssuerUnavailable: a login has failed because the nodes cannot get the issuer's keys.
	ErrIssuerUnavailable = apicall.ErrIssuerUnavailable
	// ErrBootstrapped: the cluster has had its first management token already.
	ErrBootstrapped = apicall.ErrBootstrapped
	// ErrNotKonsul: the response is not from Konsul's API. After a write without an
	// error status it is ErrOutcomeUnknown, too.
	ErrNotKonsul = apicall.ErrNotKonsul
)

// Error is the error of a request: an error response of the server, or the reason why there is no
// response. errors.Is matches it with the sentinels of this package, and with the error of the
// network or the context that caused it. The text includes the context's cause (context.Cause), but
// errors.Is does not match that cause. It has these fields:
//
//	Status      int            the HTTP status; 0 = no response, or an error inside a watch
//	Code        string         the code of the HTTP API, or "unreachable" (nothing was sent),
//	                           or "connection_lost" (a read without a response)
//	Message     string         the text of the error
//	Address     string         the node that responded, or failed to
//	Proxy       string         the proxy before the node, if it may have caused the failure;
//	                           equal to Address for a load balancer's own 413, 414, or 502 to 504
//	RetryAfter  time.Duration  the server's Retry-After; 0 = none
//	Op          int            the failed operation of a transaction, from 0; -1 = none
//
// The other fields belong to certain codes:
//
//	ModifyIndex uint64         cas_conflict, errors of locks: that of the key; 0 = no such key
//	Limit       int64          too_large, limit_reached, registry_full: the exceeded limit
//	OldestIndex uint64         compacted: the oldest index that can be read
//	OldestTime  time.Time      compacted, for a request with a time: the oldest time
//	NewestIndex uint64         bad_request about a future index: the cluster's newest index
//	Written     uint64         the keys that an import, an apply, an undo or a rollback has reported
//	Index       uint64         the change that such a call has left unfinished; 0 = none, or unknown
//	Session     string         lock_held, not_holder: the holder of the key; "" = none
//	Wait        time.Duration  lock_delay: the rest of the lock delay
type Error = apicall.Error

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

// IsReset reports whether a restore or another cluster has replaced the data.
func IsReset(err error) bool { return errors.Is(err, ErrReset) }

// IsUnreachable reports whether no connection could be made.
func IsUnreachable(err error) bool { return errors.Is(err, ErrUnreachable) }
