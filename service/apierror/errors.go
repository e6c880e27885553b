// Package apierror has the errors that clients get, and maps the errors of the packages below to
// them. A client decides by the code whether it may repeat a write, so all frontends share this one
// mapping. docs/http-*.md lists the codes.
//
// This package is not meant for other modules: its API may change in any release.
package apierror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// Error is an error as a client gets it. docs/http-*.md has the codes.
type Error struct {
	Code string
	Text string
	// RetryAfter is in seconds. It is set if and only if nothing was applied and the same request
	// may succeed later. The exception is a long job such as an import, whose error counts the
	// records that it has written.
	RetryAfter int
	Field      string        // the invalid field of a cluster request
	Session    string        // the session that holds the key
	Wait       time.Duration // the rest of the lock delay
	Key        []byte        // the key that the error is about, if the request has several
	OldestTime time.Time     // the start of the history, for a time before it
	Removed    bool          // the node is not ready because it was removed from its cluster

	// wire.Error describes these details; nil = the error does not have it.
	ModifyIndex, Limit, OldestIndex, NewestIndex, Op  *uint64
	Line, Offset, KV, Services, Skipped, Nodes, Index *uint64
}

func (e *Error) Error() string { return e.Text }

// RetrySoon is the usual Error.RetryAfter.
const RetrySoon = 1

var (
	// ErrDraining refuses or ends a long request while the node stops.
	ErrDraining = &Error{Code: "shutting_down", Text: "this node is shutting down", RetryAfter: RetrySoon}
	// ErrUnknownToken refuses a token that does not exist, or has expired.
	ErrUnknownToken = &Error{Code: "unauthenticated", Text: acl.ErrUnknown.Error()}
	// ErrCheckNotFound means that there is no check with the id.
	ErrCheckNotFound = errors.New("check not found")
	// ErrContended means that other writes changed the data during each attempt.
	ErrContended = errors.New("conflict: the data changed during all attempts; nothing was written: " +
		"send the request again")
	// ErrClientGone means that the client has closed the connection.
	ErrClientGone = errors.New("client went away")

	errIdempotencyFull = &Error{Code: "overloaded", RetryAfter: 10,
		Text: "nothing was applied: the idempotency results of the last 10 minutes leave no space " +
			"for another one of this client; wait, or write without a key"}
)

// New returns an error with a code.
func New(code, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// BadRequest returns the error for an invalid request.
func BadRequest(format string, args ...any) *Error { return New("bad_request", format, args...) }

// TooLarge returns the error for a subject that exceeds a limit.
func TooLarge(subject string, limit int) *Error {
	e := New("too_large", "%s too large: at most %d", subject, limit)
	e.Limit = new(uint64(limit))
	return e
}

// Overloaded returns the error for a request that may succeed when the node has less load.
func Overloaded(text string) *Error {
	return &Error{Code: "overloaded", Text: text, RetryAfter: RetrySoon}
}

// NotReady returns err as the reason why this node is unavailable.
func NotReady(err error) *Error {
	if e := cmp.Or(typedError(err), sentinelError(err)); e != nil && e.RetryAfter > 0 && e.Code != "overloaded" {
		return e
	}
	return &Error{Code: "not_ready", Text: err.Error(), RetryAfter: RetrySoon}
}

// sentinels maps the errors of the packages below. The first match wins, so an unknown outcome
// comes before all others, and before typedError, too.
var sentinels = []struct {
	is         error
	code       string
	retryAfter int
}{
	{raftstore.ErrOutcomeUnknown, "outcome_unknown", 0},
	{mvcc.ErrKeyNotFound, "key_not_found", 0},
	{registry.ErrServiceNotFound, "service_not_found", 0},
	{registry.ErrServiceExpired, "service_expired", 0},
	{registry.ErrSessionNotFound, "session_not_found", 0},
	{ErrCheckNotFound, "check_not_found", 0},
	{ErrContended, "overloaded", RetrySoon},
	{raftstore.ErrWrongCluster, "wrong_cluster", 0},
	{raftstore.ErrBadConfig, "wrong_state", 0},
	{raftstore.ErrLocked, "wrong_state", 0},
	{raftstore.ErrTooManyDrops, "wrong_state", 0},
	{snapshot.ErrClock, "wrong_state", 0},
	{raftstore.ErrOverloaded, "overloaded", RetrySoon},
	{raftstore.ErrDiskFull, "disk_full", 5},
	{mvcc.ErrMaintaining, "already_running", 0},
	{mvcc.ErrSuperseded, "not_ready", RetrySoon},
	{mvcc.ErrNoSpace, "disk_full", 5},
	{raftstore.ErrShuttingDown, "shutting_down", RetrySoon},
	{mvcc.ErrClosed, "shutting_down", RetrySoon},
	{raftstore.ErrNoLeader, "no_leader", RetrySoon},
	{raftstore.ErrNotLeader, "no_leader", RetrySoon},
	{raftstore.ErrRemoved, "not_ready", RetrySoon},
	{raftstore.ErrNotMember, "not_ready", RetrySoon},
	{raftstore.ErrNotReady, "not_ready", RetrySoon},

	{cluster.ErrUnknownMember, "member_not_found", 0},
	{cluster.ErrLastVoter, "last_voter", 0},
	{cluster.ErrWouldLoseQuorum, "would_lose_quorum", 0},
	{cluster.ErrNotVoter, "not_voter", 0},
	{cluster.ErrAddressInUse, "address_in_use", 0},
	{cluster.ErrMemberExists, "member_exists", 0},
	{cluster.ErrNotAdmitted, "not_admitted", 0},
	{cluster.ErrUnreachable, "bad_request", 0},
	{cluster.ErrTransferFailed, "transfer_failed", RetrySoon},
	{cluster.ErrNotFormed, "not_formed", RetrySoon},

	{fsm.ErrReset, "reset", 0},
	{fsm.ErrGap, "not_ready", RetrySoon},
	{ErrClientGone, "client_gone", 0},

	{syscall.ENOSPC, "disk_full", 5},
	{syscall.EDQUOT, "disk_full", 5},
	{syscall.EMFILE, "not_ready", 5},
	{syscall.ENFILE, "not_ready", 5},
}

// Of returns err as a client gets it. ctx is that of the request. An error that is in no table
// is a bug or a broken node, and only the log has its details.
func Of(ctx context.Context, err error) *Error {
	if f := typedError(err); f != nil {
		return f
	}
	if f := sentinelError(err); f != nil {
		return f
	}
	switch {
	case ctx.Err() != nil:
		return &Error{Code: "client_gone", Text: "the client went away"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		// This is a read, because OfWrite turns the timeout of a write into an unknown outcome.
		return &Error{Code: "not_ready", Text: "not done in time", RetryAfter: RetrySoon}
	}
	return &Error{Code: "internal", Text: "internal error; see the node's log"}
}

// sentinelError maps the errors in sentinels; nil for others.
func sentinelError(err error) *Error {
	for _, s := range sentinels {
		if errors.Is(err, s.is) {
			removed := errors.Is(s.is, raftstore.ErrRemoved)
			return &Error{Code: s.code, Text: ioerr.Explain(err).Error(), RetryAfter: s.retryAfter, Removed: removed}
		}
	}
	return nil
}

// typedError maps errors that have fields.
func typedError(err error) *Error {
	var (
		own       *Error
		limit     *command.LimitError
		invalid   *command.InvalidError
		member    *cluster.InvalidError
		compacted *mvcc.CompactedError
		future    *mvcc.FutureIndexError
	)
	switch {
	case errors.Is(err, raftstore.ErrOutcomeUnknown): // whatever else it wraps; see sentinels
		return nil
	case errors.As(err, &own):
		return own
	case errors.As(err, &limit):
		f := TooLarge(limit.What, limit.Limit)
		f.Text = limit.Error()
		return f
	case errors.As(err, &invalid):
		return BadRequest("%s", invalid)
	case errors.As(err, &member):
		f := BadRequest("%s", err)
		f.Field = member.Field
		return f
	case errors.As(err, &compacted):
		return compactedError(err, compacted)
	case errors.As(err, &future):
		return FutureIndex(future.Newest)
	}
	return nil
}

// FutureIndex returns the error for an index above the cluster's newest. Such a number is often a
// Unix time or a date.
func FutureIndex(newest uint64) *Error {
	e := BadRequest("index is newer than the newest: %d; a number is always an index: "+
		"write a time as 2026-03-01T09:30:00Z, or an age as 10m", newest)
	e.NewestIndex = &newest
	return e
}

// compactedError maps err, which wraps cause. A request with a time gets a text about times.
func compactedError(err error, cause *mvcc.CompactedError) *Error {
	e := New("compacted", "%s", err)
	e.OldestIndex = new(cause.Oldest)
	e.OldestTime = cause.OldestTime
	if !e.OldestTime.IsZero() {
		e.Text = fmt.Sprintf("the time is before this node's history, which begins at %s: use that time or a later one",
			wire.FormatTime(e.OldestTime))
	}
	return e
}

// ClipName shortens a name for an error.
func ClipName(name []byte) []byte { return name[:min(len(name), 64)] }

// OfWrite turns an error into "outcome unknown" unless it says that nothing was applied.
func OfWrite(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		if !raftstore.NotApplied(err) && !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			return raftstore.Unknown(err)
		}
	}
	return err
}

// Ended returns the reason if the node has ended the context of a long request, and otherwise nil.
func Ended(ctx context.Context) error {
	if e, ok := errors.AsType[*Error](context.Cause(ctx)); ok {
		return e
	}
	return nil
}
