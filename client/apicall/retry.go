package apicall

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	backoffMin = 25 * time.Millisecond
	backoffMax = time.Second
	// maxRefusals bounds the tokens in a row that one call tries in vain.
	maxRefusals = 3
	// minWaited tells a token that has ended during a wait from one that was refused at once.
	minWaited = 500 * time.Millisecond
	// lastAttemptTime is left for the last attempt after a long wait for a busy node. If the
	// deadline ended that attempt, a write that was always refused would have an unknown outcome.
	lastAttemptTime = time.Second
)

// retry calls try with one address after the other until it succeeds, fails with a permanent error,
// or the context or RetryTimeout ends.
func (c *Caller) retry(ctx context.Context, req *Request, try func(*endpoint) *Error) error {
	if req.Keyable && req.IdempotencyKey == "" && c.autoIdempotency {
		req.IdempotencyKey = cryptorand.Text()
		req.mayShareKey = true
	}
	first := c.first
	if req.long() && !req.waits() {
		first = c.firstLive
	}
	run := &attempts{caller: c, req: req, at: first(ctx)}
	if failed := run.repeat(ctx, try); failed != nil {
		return run.result(failed)
	}
	return nil
}

// attempts is the state of one call.
type attempts struct {
	caller *Caller
	req    *Request
	// RetryTimeout counts from firstFailure, because the first attempt may be a long blocking read.
	firstFailure time.Time
	at           *endpoint
	inRound      int // addresses that failed in this round
	refused      int // of those, how many accepted no connection or belong to removed nodes
	rounds       int
	unknown      bool   // an earlier attempt may have been applied
	overloaded   bool   // an attempt got ErrOverloaded
	written      uint64 // the sum of Error.Written
}

// repeat makes attempts until one succeeds, or returns the error of the last one.
func (a *attempts) repeat(ctx context.Context, try func(*endpoint) *Error) *Error {
	for ctx.Err() == nil {
		a.at = a.caller.listed(a.at)
		failed := a.tryWithToken(ctx, try)
		if failed == nil || failed.ofLogin { // a login has had its own retries
			return failed
		}
		again := a.prepareRetry(ctx, failed)
		if !again {
			return failed
		}
	}
	return &Error{Code: CodeUnreachable, Message: "nothing was sent", cause: contextError(ctx), Op: -1}
}

// prepareRetry records a failed attempt, and waits for the next one if there is one.
func (a *attempts) prepareRetry(ctx context.Context, failed *Error) (again bool) {
	a.req.retried = true
	a.caller.nameProxy(failed, a.at)
	if errors.Is(failed, ErrOutcomeUnknown) {
		a.unknown = true
	}
	if errors.Is(failed, ErrOverloaded) {
		a.overloaded = true
	}
	wait, again := a.next(ctx, failed)
	if !again {
		return false
	}
	if wait > 0 && a.caller.onRetry != nil {
		a.caller.onRetry(failed)
	}
	if err := sleep.For(ctx, wait); err != nil {
		failed.cause = errors.Join(failed.cause, contextError(ctx))
		return false
	}
	return true
}

// tryWithToken makes an attempt, and repeats it if the node refuses the token and there is a newer
// one. A refused write has changed nothing. Only an apply, an undo or a rollback may have written
// a part, and these may be repeated.
func (a *attempts) tryWithToken(ctx context.Context, try func(*endpoint) *Error) (failed *Error) {
	refused := ""
	for refusals := 0; refusals < maxRefusals; {
		loginErr := a.updateToken(ctx, refused)
		wrotePart := failed != nil && failed.Written > 0
		if loginErr != nil && !wrotePart {
			return loginErr
		}
		if failed != nil && (a.req.token.secret == refused || a.req.spent.Load()) {
			break
		}
		begin := time.Now()
		failed = try(a.at)
		if failed != nil && a.req.needsOwnMethod(failed) {
			a.req.ownMethod = true
			failed = try(a.at)
		}
		if failed == nil {
			break
		}
		a.written += failed.Written
		failed.Written = a.written
		if !errors.Is(failed, ErrUnauthenticated) {
			break
		}
		refused = a.req.token.secret
		refusals++
		if waited := time.Since(begin); a.req.waits() && waited >= minWaited {
			a.req.shortenWait(waited)
			refusals = 1 // a wait may outlast many tokens
		}
	}
	return failed
}

// updateToken gives the request the newest token that it may have. The error is that of a login.
func (a *attempts) updateToken(ctx context.Context, refused string) *Error {
	before := a.caller.current.Load()
	newest, failed := a.caller.tokens.get(ctx, refused)
	if failed != nil {
		return failed
	}
	if current := a.caller.current.Load(); current != before { // the login has failed over
		a.at = current
	}
	if a.mayChangeTo(newest) {
		a.req.token = newest
	}
	return nil
}

// mayChangeTo reports whether the next attempt may have another token. An idempotency key counts
// for one name, so a token with another name would apply a write for the second time.
func (a *attempts) mayChangeTo(t token) bool {
	sameName := t.name != "" && t.name == a.req.token.name
	return !a.unknown || a.req.Read || a.req.Harmless || sameName
}

// next decides whether, where and when to try again after a failure.
func (a *attempts) next(ctx context.Context, failed *Error) (time.Duration, bool) {
	if a.firstFailure.IsZero() {
		a.firstFailure = time.Now()
	}
	failOver := a.shouldFailOver(ctx, failed)
	if failOver {
		a.at = a.caller.leave(a.at)
	}
	if isNodeFault(failed) { // the check has chosen a node
		a.at = a.caller.current.Load()
	}
	if !a.mayRepeat(failed) || ctx.Err() != nil || a.caller.retryTimeout == 0 {
		return 0, false
	}
	if failOver {
		a.inRound++
		if failed.Code == CodeUnreachable || errors.Is(failed, ErrRemoved) {
			a.refused++
		}
		if a.inRound < len(a.caller.endpoints.all()) {
			return 0, a.withinBudget(ctx, 0)
		}
	}
	if a.caller.failFast && a.refused >= len(a.caller.endpoints.all()) {
		return 0, false
	}
	a.inRound, a.refused = 0, 0
	wait := max(Backoff(a.rounds), failed.RetryAfter)
	if errors.Is(failed, ErrOverloaded) { // clients that were refused together must not return together
		wait += rand.N(failed.RetryAfter/2 + 1)
	}
	a.rounds++
	return wait, a.withinBudget(ctx, wait)
}

// mayRepeat reports whether a failed request may be repeated: it was certainly not applied, or
// repeating it is harmless.
func (a *attempts) mayRepeat(failed *Error) bool {
	if a.req.NoRetry || a.req.spent.Load() {
		return false
	}
	if a.req.NoBackoff && (errors.Is(failed, ErrOverloaded) || errors.Is(failed, ErrDiskFull)) {
		return false
	}
	if errors.Is(failed, ErrNotApplied) {
		return true
	}
	if a.req.Read {
		return failed.Code == CodeConnectionLost || failed.Status >= 500
	}
	return a.req.repeatable() && errors.Is(failed, ErrOutcomeUnknown)
}

// shouldFailOver reports whether another node may succeed. An overloaded queue is that of the
// leader, so another node would only add to it. A cancelled context is not the node's fault.
func (a *attempts) shouldFailOver(ctx context.Context, failed *Error) bool {
	switch {
	case errors.Is(ctx.Err(), context.Canceled), errors.Is(failed, ErrOverloaded):
		return false
	case failed.Status == 0, errors.Is(failed, ErrNotApplied):
		return true
	case failed.foreign, failed.Code == "host_not_allowed": // every later call would fail there, too
		return true
	}
	return a.req.Read && failed.Status >= 500
}

func (a *attempts) withinBudget(ctx context.Context, wait time.Duration) bool {
	at := time.Now().Add(wait)
	budget := a.caller.retryTimeout
	// After an unknown outcome the short budget applies, because the cluster keeps an idempotency
	// key only for a limited time.
	if a.overloaded && !a.unknown && at.Sub(a.firstFailure) > budget {
		budget = a.caller.overloadTimeout
		at = at.Add(lastAttemptTime)
	}
	if deadline, ok := ctx.Deadline(); ok && at.After(deadline) {
		return false
	}
	return at.Sub(a.firstFailure) <= budget
}

// result returns the error for the caller. If an earlier attempt may have been applied, the outcome
// is unknown, unless the last attempt has a result of the write itself.
func (a *attempts) result(failed *Error) *Error {
	if a.unknown && !errors.Is(failed, ErrOutcomeUnknown) && !failed.isResult {
		return &Error{Code: CodeOutcomeUnknown, Message: "an earlier attempt had no response",
			Address: failed.Address, cause: failed.withoutKind(), write: true, Op: -1}
	}
	return failed
}

// hasResult reports whether a response is the result of a write, such as a failed condition, which
// a repeated write shares with its earlier attempts. A node refuses with the other statuses without
// looking at those attempts: the first one may have deleted the caller's token. A proxy that has
// lost its route also responds with 404, but only a node adds the index of the result.
func hasResult(status int, header http.Header) bool {
	switch status {
	case http.StatusNotFound, http.StatusConflict, http.StatusGone:
		return header.Get("X-Konsul-Index") != ""
	}
	return status >= http.StatusOK && status < http.StatusMultipleChoices
}

// withoutKind returns an error with the text and the cause of e that matches no sentinel: an
// unknown outcome must not match "not applied" as well.
func (e *Error) withoutKind() error { return &lastAttempt{e} }

type lastAttempt struct{ last *Error }

func (l *lastAttempt) Error() string { return l.last.Error() }
func (l *lastAttempt) Unwrap() error { return l.last.cause }

// Backoff grows from backoffMin to backoffMax, each with up to half of it in jitter.
func Backoff(round int) time.Duration {
	b := sleep.Backoff{First: backoffMin, Limit: backoffMax, Jitter: true}
	return b.At(round)
}
