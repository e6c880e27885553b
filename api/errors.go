package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/ioerr"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/raftstore"
)

// failure is an error as the client sees it.
type failure struct {
	status int
	code   string
	text   string
	// retryAfter is in seconds; 0 = no Retry-After. It is set if and only if nothing was applied and the
	// same request may succeed later.
	retryAfter int
	allow      string        // the Allow header of 405
	numbers    []number      // modify_index, limit, oldest_index, op
	field      string        // the invalid field of a cluster request
	session    string        // the session that holds the key
	wait       time.Duration // the rest of the lock delay
	key        []byte        // the key that the error is about, if there are several
}

type number struct {
	name  string
	value uint64
}

func (f *failure) Error() string { return f.text }

func (f *failure) appendJSON(dst []byte) []byte {
	dst = append(dst, `{"error":`...)
	dst, _ = jsonwire.AppendText(dst, []byte(strings.ToValidUTF8(f.text, "\uFFFD")))
	dst = append(dst, `,"code":"`...)
	dst = append(dst, f.code...)
	dst = append(dst, '"')
	for _, n := range f.numbers {
		dst = append(dst, `,"`...)
		dst = append(dst, n.name...)
		dst = append(dst, `":`...)
		dst = strconv.AppendUint(dst, n.value, 10)
	}
	if f.session != "" {
		dst = appendString(dst, `,"session":`, f.session)
	}
	if f.wait > 0 {
		dst = appendDuration(dst, `,"wait":`, f.wait)
	}
	if f.field != "" {
		dst = append(dst, `,"field":`...)
		dst = jsonwire.AppendString(dst, strings.ToValidUTF8(f.field, "\uFFFD"))
	}
	if f.key != nil {
		dst = appendKey(append(dst, ','), f.key)
	}
	return append(dst, '}')
}

const retrySoon = 1 // second

// The errors of this package.
var (
	errNoRoute            = &failure{status: http.StatusNotFound, code: "not_found", text: "no such endpoint: keys are at /kv/KEY, services at /services/NAME; GET / says more"}
	errCrossOrigin        = &failure{status: http.StatusForbidden, code: "forbidden", text: "writes from a web page of another origin are refused"}
	errTooManyRequests    = &failure{status: http.StatusTooManyRequests, code: "overloaded", text: "too many requests at the same time", retryAfter: retrySoon}
	errTooManyConnections = &failure{status: http.StatusTooManyRequests, code: "overloaded", text: "too many connections at the same time", retryAfter: retrySoon}
	errNoMemory           = &failure{status: http.StatusTooManyRequests, code: "overloaded", text: "too many large requests and answers at the same time", retryAfter: retrySoon}
	errSlowBody           = &failure{status: http.StatusTooManyRequests, code: "overloaded", text: "the request's body arrived too slowly while others needed the memory", retryAfter: retrySoon}
	errTooManyWaiting     = &failure{status: http.StatusTooManyRequests, code: "overloaded", text: "too many watches and waiting reads", retryAfter: retrySoon}
	errAnswersFull        = &failure{status: http.StatusTooManyRequests, code: "overloaded", retryAfter: 10,
		text: "nothing was applied: the stored answers to this client's idempotency keys of the last 10 minutes fill its share; wait, or write without a key"}
	errDraining     = &failure{status: http.StatusServiceUnavailable, code: "shutting_down", text: "this node is shutting down", retryAfter: retrySoon}
	errNotCompacted = &failure{status: http.StatusServiceUnavailable, code: "not_ready", retryAfter: 60,
		text: "nothing was compacted: the snapshot that is needed first takes longer; it continues in the background, try again later"}
	errCheckNotFound = errors.New("check not found")
	// errClientGone: the client has closed the connection.
	errClientGone = errors.New("client went away")
)

// statusClientGone is what is counted for a request whose client went away (nginx's number).
const statusClientGone = 499

func badRequest(format string, args ...any) *failure {
	return &failure{status: http.StatusBadRequest, code: "bad_request", text: fmt.Sprintf(format, args...)}
}

func tooLarge(what string, limit int) *failure {
	return &failure{
		status: http.StatusRequestEntityTooLarge, code: "too_large",
		text:    fmt.Sprintf("%s too large: at most %d", what, limit),
		numbers: []number{{"limit", uint64(limit)}},
	}
}

func methodNotAllowed(allow []string) *failure {
	return &failure{
		status: http.StatusMethodNotAllowed, code: "method_not_allowed",
		text: "this endpoint has other methods: " + strings.Join(allow, ", "), allow: strings.Join(allow, ", "),
	}
}

// sentinels maps the errors of the packages below. The first match wins, so an unknown outcome comes
// before all others.
var sentinels = []struct {
	is         error
	status     int
	code       string
	retryAfter int
}{
	{raftstore.ErrOutcomeUnknown, http.StatusGatewayTimeout, "outcome_unknown", 0},
	{mvcc.ErrKeyNotFound, http.StatusNotFound, "key_not_found", 0},
	{registry.ErrServiceNotFound, http.StatusNotFound, "service_not_found", 0},
	{registry.ErrServiceExpired, http.StatusGone, "service_expired", 0},
	{registry.ErrSessionNotFound, http.StatusNotFound, "session_not_found", 0},
	{errCheckNotFound, http.StatusNotFound, "check_not_found", 0},
	{raftstore.ErrWrongCluster, http.StatusConflict, "wrong_cluster", 0},
	{raftstore.ErrBadConfig, http.StatusConflict, "wrong_state", 0},
	{raftstore.ErrLocked, http.StatusConflict, "wrong_state", 0},
	{raftstore.ErrOverloaded, http.StatusTooManyRequests, "overloaded", retrySoon},
	{raftstore.ErrDiskFull, http.StatusServiceUnavailable, "disk_full", 5},
	{mvcc.ErrMaintaining, http.StatusConflict, "already_running", 0},
	{mvcc.ErrSuperseded, http.StatusServiceUnavailable, "not_ready", retrySoon},
	{mvcc.ErrNoSpace, http.StatusServiceUnavailable, "disk_full", 5},
	{raftstore.ErrShuttingDown, http.StatusServiceUnavailable, "shutting_down", retrySoon},
	{mvcc.ErrClosed, http.StatusServiceUnavailable, "shutting_down", retrySoon},
	{raftstore.ErrNoLeader, http.StatusServiceUnavailable, "no_leader", retrySoon},
	{raftstore.ErrNotLeader, http.StatusServiceUnavailable, "no_leader", retrySoon},
	{raftstore.ErrRemoved, http.StatusServiceUnavailable, "not_ready", retrySoon},
	{raftstore.ErrNotMember, http.StatusServiceUnavailable, "not_ready", retrySoon},
	{raftstore.ErrNotReady, http.StatusServiceUnavailable, "not_ready", retrySoon},

	{cluster.ErrUnknownMember, http.StatusNotFound, "member_not_found", 0},
	{cluster.ErrLastVoter, http.StatusConflict, "last_voter", 0},
	{cluster.ErrWouldLoseQuorum, http.StatusConflict, "would_lose_quorum", 0},
	{cluster.ErrNotVoter, http.StatusConflict, "not_voter", 0},
	{cluster.ErrAddressInUse, http.StatusConflict, "address_in_use", 0},
	{cluster.ErrMemberExists, http.StatusConflict, "member_exists", 0},
	{cluster.ErrUnreachable, http.StatusBadRequest, "bad_request", 0},
	{cluster.ErrTransferFailed, http.StatusServiceUnavailable, "transfer_failed", retrySoon},
	{cluster.ErrNotFormed, http.StatusServiceUnavailable, "not_formed", retrySoon},

	{fsm.ErrReset, http.StatusGone, "reset", 0},
	{errClientGone, statusClientGone, "client_gone", 0},

	{syscall.ENOSPC, http.StatusServiceUnavailable, "disk_full", 5},
	{syscall.EDQUOT, http.StatusServiceUnavailable, "disk_full", 5},
	{syscall.EMFILE, http.StatusServiceUnavailable, "not_ready", 5},
	{syscall.ENFILE, http.StatusServiceUnavailable, "not_ready", 5},
}

// failure returns the answer for an error. An error that is in no table is a bug or a broken node: 500,
// with the details only in the log.
func (c *call) failure(err error) *failure {
	if f := typedFailure(err); f != nil {
		return f
	}
	for _, s := range sentinels {
		if errors.Is(err, s.is) {
			return &failure{status: s.status, code: s.code, text: ioerr.Explain(err).Error(), retryAfter: s.retryAfter}
		}
	}
	switch {
	case c.r.Context().Err() != nil:
		return &failure{status: statusClientGone, code: "client_gone", text: "the client went away"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		// Only of reads: outcome in write.go handles that of writes.
		return &failure{status: http.StatusServiceUnavailable, code: "not_ready", text: "not done in time", retryAfter: retrySoon}
	}
	return &failure{status: http.StatusInternalServerError, code: "internal", text: "internal error; see the node's log"}
}

// typedFailure maps errors that have fields.
func typedFailure(err error) *failure {
	var (
		own       *failure
		limit     *command.LimitError
		invalid   *command.InvalidError
		member    *cluster.InvalidError
		compacted *mvcc.CompactedError
		future    *mvcc.FutureIndexError
		syntax    *jsonwire.SyntaxError
	)
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &syntax):
		return badRequest("malformed JSON: %s", syntax)
	case errors.As(err, &limit):
		f := tooLarge(limit.What, limit.Limit)
		f.text = limit.Error()
		return f
	case errors.As(err, &invalid):
		return badRequest("%s", invalid)
	case errors.As(err, &member):
		f := badRequest("%s", err)
		f.field = member.Field
		return f
	case errors.As(err, &compacted):
		return &failure{
			status: http.StatusGone, code: "compacted", text: err.Error(),
			numbers: []number{{"oldest_index", compacted.Oldest}},
		}
	case errors.As(err, &future):
		f := badRequest("%s", err)
		f.numbers = []number{{"newest_index", future.Newest}}
		return f
	}
	return nil
}
