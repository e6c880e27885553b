package main

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/neogan74/konsul/bench/compare"
)

// WithLock implements compare.Contender with etcd's mutex.
func (t *target) WithLock(ctx context.Context, key string, keepSession bool, work func()) (err error) {
	if t.session == nil {
		t.session, err = concurrency.NewSession(t.Client, concurrency.WithTTL(int(compare.LockTTL.Seconds())))
		if err != nil {
			return err
		}
	}
	mutex := concurrency.NewMutex(t.session, key)
	err = mutex.Lock(ctx)
	if err == nil {
		work()
		err = mutex.Unlock(ctx)
	}
	if !keepSession {
		err = errors.Join(err, t.endSession())
	}
	return err
}

// HoldLock implements compare.Target with etcd's mutex.
func (t *target) HoldLock(ctx context.Context, key string, ttl time.Duration) (func() bool, error) {
	seconds := int(ttl.Seconds())
	session, err := concurrency.NewSession(t.Client, concurrency.WithTTL(seconds), concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	if err := concurrency.NewMutex(session, key).Lock(ctx); err != nil {
		session.Orphan()
		return nil, err
	}
	return func() bool {
		defer session.Orphan()
		select {
		case <-session.Done():
			return true
		default:
			return false
		}
	}, nil
}

// Close ends the session and closes the connections.
func (t *target) Close() error {
	_ = t.endSession() // otherwise it expires
	return t.Client.Close()
}

// endSession revokes the lease of the target's session, if it has one.
func (t *target) endSession() error {
	session := t.session
	t.session = nil
	if session == nil {
		return nil
	}
	return session.Close()
}
