package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/neogan74/konsul/bench/compare"
	"github.com/neogan74/konsul/bench/loadgen"
)

// requestTimeout limits one request. Without it, the client waits for a stopped member forever.
const requestTimeout = 30 * time.Second

var errMissing = errors.New("the key does not exist")

// target is one client of an etcd cluster, which all workers share. It has one connection to each
// member, and sends requests to them in turn.
type target struct {
	*clientv3.Client
	options compare.EtcdOptions
	session *concurrency.Session // of WithLock
}

func newTarget(o compare.EtcdOptions) (compare.Target, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: o.Addresses,
		TLS:       o.TLS,
		Username:  o.User,
		Password:  o.Password,
		Logger:    zap.NewNop(),
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to %v: %w", o.Addresses, err)
	}
	return &target{Client: client, options: o}, nil
}

// NewWorker implements loadgen.Target.
func (t *target) NewWorker(context.Context, int) (loadgen.Worker, error) { return worker{t}, nil }

func (t *target) keyName(key uint64) string { return fmt.Sprintf("%s%010d", t.options.Prefix, key) }

// Swap implements compare.Target.
func (t *target) Swap(ctx context.Context, key, index uint64, value []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	name := t.keyName(key)
	unchanged := clientv3.Compare(clientv3.ModRevision(name), "=", int64(index))
	resp, err := t.Txn(ctx).If(unchanged).Then(clientv3.OpPut(name, string(value))).Commit()
	if err != nil {
		return 0, err
	}
	if !resp.Succeeded {
		return 0, compare.ErrCompareFailed
	}
	return uint64(resp.Header.Revision), nil
}

// WatchKey implements compare.Target.
func (t *target) WatchKey(ctx context.Context, key uint64, started func(), received func(events int)) error {
	responses := t.Watch(ctx, t.keyName(key)) // returns when the member has created the watch
	started()
	for resp := range responses {
		if err := resp.Err(); err != nil {
			return err
		}
		received(len(resp.Events))
	}
	return ctx.Err()
}

// worker is one caller of the client.
type worker struct{ target *target }

// Do runs a put, a delete, a get or a list. A get of a missing key fails, as it does for Konsul.
func (w worker) Do(ctx context.Context, op *loadgen.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := w.target.keyName(op.Key)
	if op.Kind == loadgen.Put {
		_, err := w.target.Put(ctx, key, string(op.Value))
		return err
	}
	if op.Kind == loadgen.Delete {
		_, err := w.target.Delete(ctx, key)
		return err
	}
	var opts []clientv3.OpOption
	if w.target.options.Stale {
		opts = append(opts, clientv3.WithSerializable())
	}
	if op.Kind == loadgen.List {
		key = loadgen.ListPrefix(key)
		opts = append(opts, clientv3.WithPrefix())
	}
	resp, err := w.target.Get(ctx, key, opts...)
	if err == nil && len(resp.Kvs) == 0 {
		return errMissing
	}
	return err
}

// Close implements loadgen.Worker. The connections belong to the target.
func (worker) Close() error { return nil }
