package main

import (
	"context"
	"errors"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/neogan74/konsul/bench/compare"
)

// WithLock implements compare.Contender with etcd's mutex.
func (w *worker) WithLock(ctx context.Context, key string, keepSession bool, work func()) (err error) {
	if w.session == nil {
		w.session, err = concurrency.NewSession(w.conn.Client, concurrency.WithTTL(int(compare.LockTTL.Seconds())))
		if err != nil {
			return err
		}
	}
	mutex := concurrency.NewMutex(w.session, key)
	err = mutex.Lock(ctx)
	if err == nil {
		work()
		err = mutex.Unlock(ctx)
	}
	if !keepSession {
		err = errors.Join(err, w.endSession())
	}
	return err
}

// endSession revokes the lease of the worker's session, if it has one.
func (w *worker) endSession() error {
	session := w.session
	w.session = nil
	if session == nil {
		return nil
	}
	return session.Close()
}
