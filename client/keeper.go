package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// keeper renews a session and knows until when it is certainly valid: for its TTL from when the
// last successful renewal was sent, on this process's monotonic clock. The cluster counts from when
// it received the renewal, so its deadline is never earlier. The keeper ends at that time even if
// no request has failed.
type keeper struct {
	client  *Client
	id      string
	cluster string // the id of the session's cluster
	ttl     time.Duration
	trouble func(error)

	// ctx ends when the session may have ended; its cause is the reason.
	ctx  context.Context
	lose context.CancelCauseFunc
	done chan struct{} // closed when run has returned

	mu    sync.Mutex
	until time.Time
	timer *time.Timer // fires at until
}

// newKeeper creates a session and starts to renew it. ctx is only for the creation.
func (c *Client) newKeeper(ctx context.Context, spec SessionSpec, trouble func(error)) (*keeper, error) {
	sent := time.Now()
	var meta Meta
	// With an idempotency key the request can be repeated without creating a second session.
	session, err := c.CreateSession(ctx, spec, IdempotencyKey(randomKey()), WithMeta(&meta))
	if err != nil {
		return nil, err
	}
	k := &keeper{client: c, id: session.ID, cluster: meta.Cluster, ttl: spec.TTL, trouble: trouble,
		done: make(chan struct{}), until: sent.Add(spec.TTL)}
	k.ctx, k.lose = context.WithCancelCause(context.WithoutCancel(ctx))
	k.timer = time.AfterFunc(time.Until(k.until), k.expire)
	go k.run(sent)
	return k, nil
}

// run renews at a third of the TTL, and sooner after a failure.
func (k *keeper) run(sent time.Time) {
	defer close(k.done)
	defer k.timer.Stop()
	wait := time.Until(sent.Add(k.ttl / 3))
	for failures := 0; sleep.For(k.ctx, wait) == nil; {
		sent = time.Now()
		_, err := apicall.Hedge(k.client.caller, k.ttl/3, k.renew)
		switch {
		case err == nil:
			failures = 0
			wait = time.Until(sent.Add(k.ttl / 3))
		case errors.Is(err, ErrSessionNotFound):
			k.lose(err)
		case k.ctx.Err() == nil:
			k.trouble(err)
			wait = min(apicall.Backoff(failures), k.ttl/10)
			failures++
		}
	}
}

// renew sends one renewal, and extends the session's validity if it succeeds, however late. Its
// results have the form that Hedge needs.
func (k *keeper) renew(via *apicall.Caller) (none struct{}, err error) {
	until := time.Now().Add(k.ttl)
	if err := k.client.with(via).renewSession(k.ctx, k.id, true); err != nil {
		return none, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if until.After(k.until) { // a later renewal may have returned first
		k.until = until
		k.timer.Reset(time.Until(until))
	}
	return none, nil
}

// expire is called by the timer. The session may have been renewed meanwhile.
func (k *keeper) expire() {
	if !k.alive() {
		k.lose(errNotRenewed)
	}
}

var errNotRenewed = errors.New("its session could not be renewed in time")

// alive reads the clock, because the timer may be late after a pause of the process.
func (k *keeper) alive() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ctx.Err() == nil && time.Now().Before(k.until)
}

// destroy stops the renewals and ends the session. If that fails, the session expires after its
// TTL.
func (k *keeper) destroy(ctx context.Context) error {
	k.lose(context.Canceled)
	<-k.done
	err := retryUnknown(ctx, func() error { return k.client.DestroySession(ctx, k.id) })
	if errors.Is(err, ErrSessionNotFound) {
		return nil
	}
	return err
}

// retryUnknown repeats an idempotent operation while its outcome is unknown. If a later attempt is
// not applied, has no valid token, or a proxy refuses it, the outcome stays unknown.
func retryUnknown(ctx context.Context, do func() error) error {
	var unknown error
	for failures := 0; ; failures++ {
		err := do()
		byProxy := errors.Is(err, ErrNotKonsul) && !errors.Is(err, ErrOutcomeUnknown)
		refused := byProxy || errors.Is(err, ErrNotApplied) || errors.Is(err, ErrUnauthenticated)
		if unknown != nil && refused {
			return unknown
		}
		if !errors.Is(err, ErrOutcomeUnknown) || sleep.For(ctx, apicall.Backoff(failures)) != nil {
			return err
		}
		unknown = err
	}
}
