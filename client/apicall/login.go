package apicall

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// loginPause is the least time between two logins: half of the shortest lifetime of a token.
	loginPause = 500 * time.Millisecond
	// loginTimeout bounds a login with its retries, whatever the timeouts of the client are.
	loginTimeout = 30 * time.Second
)

// ErrLogin marks the error of a call that was not sent because the client's own login has failed.
var ErrLogin = errors.New("login failed")

// LoginRequest returns the request that exchanges a JWT for a token. It counts as a read, because
// no client can use the token of a lost response.
func LoginRequest(rule, jwt string) *Request {
	return &Request{
		Method:   http.MethodPost,
		Path:     "/acl/login",
		Document: wire.LoginRequest{Rule: rule, JWT: jwt},
		Read:     true,
	}
}

// login gets tokens for the JWT in a file. Only calls start a login, so an unused client has no
// goroutine and need not be closed.
type login struct {
	caller *Caller // has no token
	rule   string
	jwt    *TokenFile

	mu               sync.Mutex
	token            token
	renewAt, expires time.Time
	running          chan struct{}      // closed when the login ends; nil if none runs
	cancel           context.CancelFunc // of the running login
	pauseEnd         time.Time
	failed           *Error // of the last login
}

// Secret implements tokenSource.
func (l *login) Secret() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.token.secret
}

func (l *login) get(ctx context.Context, refused string) (token, *Error) {
	for {
		valid, running, failed := l.poll(refused)
		if running == nil {
			return valid, failed
		}
		select {
		case <-running:
			refused = ""
		case <-ctx.Done():
			return token{}, l.failure(&Error{
				Code:    CodeUnreachable,
				Message: "no token yet",
				cause:   contextError(ctx),
				Op:      -1,
			})
		}
	}
}

// poll starts a login if one is due. It returns a valid token, or else a login to wait for, or else
// the error of the login that has just failed.
func (l *login) poll(refused string) (valid token, running <-chan struct{}, failed *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if refused == l.token.secret {
		l.renewAt, l.expires = now, now
	}
	justFailed := l.failed != nil && now.Before(l.pauseEnd)
	if l.running == nil && !now.Before(l.renewAt) && !justFailed {
		l.running = make(chan struct{})
		ctx, cancel := context.WithTimeout(context.Background(), loginTimeout)
		l.cancel = cancel
		time.AfterFunc(l.pauseEnd.Sub(now), func() { l.run(ctx) })
	}
	if now.Before(l.expires) {
		return l.token, nil, nil
	}
	if l.running == nil {
		return token{}, nil, l.failure(l.failed)
	}
	return token{}, l.running, nil
}

// run logs in. It outlasts the call that has started it, because other calls may wait for it.
func (l *login) run(ctx context.Context) {
	made, err := l.send(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.failed, _ = errors.AsType[*Error](err)
	if errors.Is(ctx.Err(), context.Canceled) {
		l.failed = nil // the calls that wait start another login
	}
	l.cancel()
	if err == nil {
		l.token = token{made.Secret, made.Name}
		l.expires = now.Add(max(time.Duration(*made.ExpiresIn), loginPause))
	}
	l.renewAt = now.Add(l.expires.Sub(now) / 2) // after a failure, too, wait half of the remaining lifetime
	l.pauseEnd = now.Add(loginPause)
	close(l.running)
	l.running = nil
}

// interrupt cancels a running login.
func (l *login) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running != nil {
		l.cancel()
	}
}

// send returns a token with a lifetime, or an *Error.
func (l *login) send(ctx context.Context) (made wire.Token, err error) {
	jwt, err := l.jwt.Read()
	if err != nil {
		return made, BadRequest("reading the JWT file: %v", err)
	}
	err = l.caller.Call(ctx, LoginRequest(l.rule, jwt), &made)
	refusal, _ := errors.AsType[*Error](err)
	keyMayBeNew := errors.Is(err, ErrUnauthenticated) && refusal.RetryAfter > 0
	if keyMayBeNew { // after the pause, the node may fetch the issuer's keys again
		_ = sleep.For(ctx, refusal.RetryAfter) // the call checks ctx
		err = l.caller.Call(ctx, LoginRequest(l.rule, jwt), &made)
	}
	if err == nil && (made.Secret == "" || made.ExpiresIn == nil) {
		return made, BadRequest("the response has no expiring token")
	}
	return made, err
}

// failure returns the error for a call that has no token. It is ErrNotApplied if a later login may
// succeed, and otherwise ErrUnauthenticated. Any other code would pass for the result of the call.
func (l *login) failure(of *Error) *Error {
	e := *of
	e.Message = "logging in: " + e.Message
	e.isResult = false
	e.ofLogin = true
	switch {
	case errors.Is(of, ErrNotApplied):
	case e.Code == CodeConnectionLost, e.Status >= http.StatusInternalServerError:
		e.Code = CodeUnreachable
	default:
		e.Code = codeUnauthenticated
	}
	return &e
}
