package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// DefaultLockTTL is the TTL of a lock's session if LockOptions has none.
const DefaultLockTTL = 15 * time.Second

// defaultLockDelay is the lock delay that the cluster gives a session by default.
const defaultLockDelay = 15 * time.Second

// ErrLockLost means that the lock is lost, or that it cannot be known whether it is still held.
var ErrLockLost = errors.New("lock lost")

// LockOptions configure a lock. The zero value has useful defaults.
type LockOptions struct {
	// Value is written to the key with the acquisition; at most 4 KiB. nil: the key keeps its
	// value, flags and TTL; a missing key is created with an empty value.
	Value []byte
	// TTL is how long the lock is kept after its holder has failed. A holder that cannot renew it
	// loses it after the same time. 0 = DefaultLockTTL.
	TTL time.Duration
	// LockDelay is the time after the loss of the holder in which the lock cannot be acquired, so
	// that operations of the holder can finish. 0 = 15 s; negative = none, which is safe if
	// [Lock.Guard] protects all work. There is no delay after Unlock.
	LockDelay time.Duration
	// Behavior: DeleteKeys removes the key when the holder is lost.
	Behavior Behavior
	// Name of the session, for display.
	Name string
	// NoWait makes Lock fail with ErrLockHeld or ErrLockDelay instead of waiting.
	NoWait bool
	// OnWait is called once if the lock is not free, with ErrLockHeld or ErrLockDelay. May be nil.
	OnWait func(error)
	// OnTrouble is called with errors after which the lock tries again. May be nil; it may be
	// called from another goroutine.
	OnTrouble func(error)
}

// Lock is a key held by its own session, which is renewed until Unlock. The lock is lost before
// that if the session was destroyed or has expired, if the key was deleted or acquired by another
// session, or if the TTL has passed since the last successful renewal was sent, measured on this
// machine. It is also lost if the cluster refuses the client's token for a third of the lock delay.
//
// A lock cannot stop a process that was paused and continues after the loss. So write Konsul's
// keys in transactions with [Lock.Guard]. Send Index with changes of other systems, and let them
// refuse an Index that is smaller than the largest they have seen.
type Lock struct {
	// Key is the locked key, Session the session that holds it.
	Key, Session string
	// Index is the fencing token, which grows with every holder.
	Index uint64

	client  *Client
	keeper  *keeper
	watched chan struct{} // closed when monitor has returned

	mu       sync.Mutex // held by Unlock
	unlocked bool       // Unlock has been called
	tried    bool       // a release may have been applied, or the session may have ended since
	released bool       // the key is released
	done     bool       // Unlock has nothing left to do
	lost     error      // why the lock had ended before Unlock
}

// Lock acquires the key, and waits for it until ctx ends. Callers get the lock in the order of
// their calls. ctx only bounds the wait; the lock lasts until Unlock. If ctx ends first, the error
// wraps that of ctx and, if the lock was not free, ErrLockHeld or ErrLockDelay. The token needs
// write permission for the key, and sessions: write.
//
// Lock creates the key if it is missing, even if it was deleted during the wait. So do not lock a
// key whose existence has a meaning, such as a job in a queue: a finished job would come back. Use
// [Client.Acquire] with [CAS] for that, as examples/queue does.
//
//	lock, err := c.Lock(ctx, "jobs/cleanup", client.LockOptions{})
//	if err != nil {
//		return err
//	}
//	defer lock.Unlock(context.WithoutCancel(ctx))
//	return cleanup(lock.Context(ctx), lock.Guard())
func (c *Client) Lock(ctx context.Context, key string, o LockOptions) (*Lock, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	o.TTL = cmp.Or(o.TTL, DefaultLockTTL)
	if o.OnTrouble == nil {
		o.OnTrouble = func(error) {}
	}
	if o.OnWait == nil {
		o.OnWait = func(error) {}
	}
	w := &lockWait{client: c, key: key, options: o}
	held, err := w.run(ctx)
	if err != nil {
		w.giveUp(ctx)
		return nil, err
	}
	l := &Lock{
		Key:     key,
		Session: w.keeper.id,
		Index:   held.LockIndex,
		client:  c,
		keeper:  w.keeper,
		watched: make(chan struct{}),
	}
	go l.monitor(held.ModifyIndex, cmp.Or(o.LockDelay, defaultLockDelay))
	return l, nil
}

// Guard returns the condition that this lock is still held. The cluster tests it in the same step
// as it applies the transaction, so a former holder cannot write, however long it was paused.
// A guard that fails is not an error of Commit, so check Succeeded:
//
//	result, err := c.Txn().If(lock.Guard()).Then(client.OpSet("report", report)).Commit(ctx)
//	if err != nil {
//		return err
//	}
//	if !result.Succeeded {
//		return lock.Err() // nothing was written
//	}
//
// The guard fails after Unlock and after every loss of the lock in the cluster. Changes of the
// key's value do not affect it. A restore returns the guard, like the data, to its state in the
// backup.
//
// If the guard is the first condition that fails, Commit ends the lock: Lost is closed, and Err is
// not nil. So put the guard before other conditions; a nil Err then means that one of those failed.
func (l *Lock) Guard() Compare {
	guard := CompareLockIndex(l.Key, "=", l.Index)
	guard.guarded = l
	return guard
}

var errGuardFailed = errors.New("the cluster has refused its fencing token")

// Lost is closed when the lock has ended: lost, or unlocked.
func (l *Lock) Lost() <-chan struct{} { return l.keeper.ctx.Done() }

// Held reports whether the lock is held now. It may be lost at any time after that.
func (l *Lock) Held() bool { return l.keeper.alive() }

// Err returns why the lock has ended: ErrLockLost with the reason, or context.Canceled after
// Unlock; nil while it is held.
func (l *Lock) Err() error {
	if l.Held() {
		return nil
	}
	cause := context.Cause(l.keeper.ctx)
	switch {
	case cause == nil:
		cause = errNotRenewed // the timer has not run yet
	case errors.Is(cause, context.Canceled):
		return cause
	}
	return fmt.Errorf("%w: %w", ErrLockLost, cause)
}

// Context returns a context for the work under the lock. It ends with parent and when the lock has
// ended; then its cause is Err.
func (l *Lock) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(l.keeper.ctx, func() { cancel(l.Err()) })
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// Unlock releases the key, without a lock delay, and destroys the session. The error is ErrLockLost
// if the lock was lost before, so that it did not protect all of the work. After any other error
// the lock may only be free when its TTL and lock delay have passed, or after another Unlock, which
// tries again. The lock is not renewed after the first call, even if that fails. After a success
// further calls do nothing.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done {
		return l.lost
	}
	if !l.unlocked {
		l.unlocked = true
		l.lost = l.Err()
		l.keeper.lose(context.Canceled)
		<-l.watched
	}
	var failed error
	if l.lost == nil && !l.released {
		failed = l.release(ctx)
	}
	err := l.keeper.destroy(ctx)
	l.done = err == nil
	if l.lost != nil || err == nil { // the end of a session releases its key
		return l.lost
	}
	return fmt.Errorf("releasing the lock: %w", cmp.Or(failed, err))
}

// release releases the key before the session ends, which would start the lock delay.
func (l *Lock) release(ctx context.Context) error {
	once := IdempotencyKey(randomKey()) // so that it can be repeated if a node hangs
	err := retryUnknown(ctx, func() error {
		err := l.client.Release(ctx, l.Key, l.Session, once)
		l.tried = l.tried || errors.Is(err, ErrOutcomeUnknown)
		return err
	})
	if errors.Is(err, ErrNotHolder) || errors.Is(err, ErrNotFound) {
		if !l.tried { // else an earlier attempt may have released it
			l.lost = fmt.Errorf("%w: %w", ErrLockLost, err)
		}
		err = nil
	}
	l.released = err == nil
	l.tried = true // the session is not renewed any more
	return err
}

// monitor reads the key to detect that it was deleted or acquired by another session, which the
// renewals of the session do not show. It also detects a destroyed session sooner.
//
// A refused token may only have expired, and a new one may follow. But it may also be revoked,
// which ends the session unseen. So the holder waits for a new token only for a part of the lock
// delay, after which the next holder begins.
func (l *Lock) monitor(index uint64, lockDelay time.Duration) {
	defer close(l.watched)
	ctx := l.keeper.ctx
	for failures := 0; ctx.Err() == nil; {
		var meta Meta
		wait := Wait(index, wire.DefaultWait)
		entry, err := l.client.Get(ctx, l.Key, wait, InCluster(l.keeper.cluster), WithMeta(&meta))
		switch {
		case errors.Is(err, ErrUnauthenticated):
			l.keeper.trouble(err)
			regained := l.regainsAccess(max(lockDelay/3, time.Second))
			if !regained {
				l.keeper.lose(fmt.Errorf("its owner may be revoked: %w", err))
			}
		case errors.Is(err, ErrReset):
			l.keeper.lose(errors.New("its cluster was replaced by another one"))
		case errors.Is(err, ErrNotFound):
			l.keeper.lose(errors.New("its key was deleted"))
		case err == nil && (entry.Session != l.Session || entry.LockIndex != l.Index):
			l.keeper.lose(takenBy(entry.Session))
		case err == nil:
			failures = 0
			index = max(index, meta.Index, entry.ModifyIndex)
		case ctx.Err() == nil:
			l.keeper.trouble(err)
			_ = sleep.For(ctx, apicall.Backoff(failures)) // the loop checks ctx
			failures++
		}
	}
}

// regainsAccess reports whether the client can read the key again within a time.
func (l *Lock) regainsAccess(limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(l.keeper.ctx, limit)
	defer cancel()
	for failures := 0; sleep.For(ctx, apicall.Backoff(failures)) == nil; failures++ {
		if _, err := l.client.Get(ctx, l.Key); err == nil {
			return true
		}
	}
	return false
}

func takenBy(session string) error {
	if session == "" {
		return errors.New("its session was destroyed or has expired")
	}
	return fmt.Errorf("session %s holds it now", session)
}
