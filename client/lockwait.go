package client

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// abandonTimeout bounds the clean-up after a failed attempt to get a lock.
const abandonTimeout = 5 * time.Second

// lockWait is one attempt to get a lock.
type lockWait struct {
	client   *Client
	key      string
	options  LockOptions
	keeper   *keeper
	refused  error // the last error that reported the lock as held
	mayHold  bool  // the session may hold the key
	failures int
}

// run acquires the key. Errors before there is a session are returned; after that it retries until
// ctx ends.
func (w *lockWait) run(ctx context.Context) (PutResult, error) {
	if err := w.newSession(ctx); err != nil {
		return PutResult{}, w.failure(ctx, err)
	}
	for {
		result, err := w.acquire(ctx)
		if err == nil && w.keeper.alive() {
			return result, nil
		}
		if ctx.Err() != nil {
			return PutResult{}, w.failure(ctx, err)
		}
		if !w.waitToRetry(ctx, err) {
			return PutResult{}, w.failure(ctx, err)
		}
	}
}

func (w *lockWait) acquire(ctx context.Context) (PutResult, error) {
	if w.keeper == nil || !w.keeper.alive() {
		if err := w.newSession(ctx); err != nil {
			return PutResult{}, err
		}
	}
	// The request also ends with the session, because a new one is needed then.
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(w.keeper.ctx, cancel)
	defer stop()
	result, err := w.client.Acquire(waiting, w.key, w.options.Value, w.keeper.id, writeOption(w.inQueue))
	if err == nil || errors.Is(err, ErrOutcomeUnknown) {
		w.mayHold = true
	}
	if err != nil && !w.keeper.alive() && ctx.Err() == nil {
		err = ErrSessionNotFound
	}
	return result, err
}

// inQueue makes an acquisition wait for the session's turn. The first one returns at once if the
// key is taken, so that the caller gets the reason. The session keeps its place between requests.
func (w *lockWait) inQueue(r *request) {
	if w.refused != nil {
		r.Extra = wire.DefaultWait
	}
	r.set("wait", r.Extra.String())
	if w.options.Value == nil {
		r.set("keep_value", "true")
	}
	r.Keyable = false
	r.Harmless = true // the holder can acquire again
}

// newSession also replaces a session that has ended while waiting.
func (w *lockWait) newSession(ctx context.Context) error {
	w.giveUp(ctx)
	made, err := w.client.newKeeper(ctx, SessionSpec{Name: w.options.Name, TTL: w.options.TTL,
		Behavior: w.options.Behavior, LockDelay: w.options.LockDelay}, w.options.OnTrouble)
	w.keeper = made
	return err
}

// waitToRetry waits until another attempt may succeed. It returns false if none can.
func (w *lockWait) waitToRetry(ctx context.Context, err error) bool {
	taken := errors.Is(err, ErrLockHeld) || errors.Is(err, ErrLockDelay)
	switch {
	case err == nil: // acquired, but the session has ended meanwhile
		return true
	case errors.Is(err, ErrSessionNotFound):
		w.keeper.lose(err)
	case taken && w.options.NoWait:
		return false
	case taken:
		if w.refused == nil {
			w.options.OnWait(err)
		}
		w.refused = err
		w.failures = 0
		return true
	case errors.Is(err, ErrNotApplied), errors.Is(err, ErrOutcomeUnknown), resumable(err):
		// The request may be repeated: the holder can acquire again.
		w.options.OnTrouble(err)
	default:
		return false
	}
	w.failures++
	return sleep.For(ctx, apicall.Backoff(w.failures-1)) == nil
}

// failure returns the error for the caller of Lock: the reason why the lock is not free, if there
// was one, rather than only the end of ctx.
func (w *lockWait) failure(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	if w.refused != nil && !w.options.NoWait {
		return &waitError{refused: w.refused, ended: ctx.Err()}
	}
	if err == nil {
		return ctx.Err()
	}
	return err
}

// waitError wraps both errors and has the text of the first.
type waitError struct{ refused, ended error }

func (w *waitError) Error() string   { return w.refused.Error() }
func (w *waitError) Unwrap() []error { return []error{w.refused, w.ended} }

// giveUp destroys the session, within a short time because ctx has probably ended. If that fails,
// the session expires after its TTL.
func (w *lockWait) giveUp(ctx context.Context) {
	if w.keeper == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
	defer cancel()
	if w.mayHold { // release the key first, to avoid a lock delay
		_ = w.client.Release(ctx, w.key, w.keeper.id)
	}
	_ = w.keeper.destroy(ctx)
	w.keeper = nil
	w.mayHold = false
}

func randomKey() string { return cryptorand.Text() }
