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
	client, err := clientv3.New(clientv3.Config{Endpoints: o.Addresses, TLS: o.TLS, Username: o.User, Password: o.Password, Logger: zap.NewNop()})
	if err != nil {
		return nil, fmt.Errorf("connecting to %v: %w", o.Addresses, err)
	}
	return &target{Client: client, options: o}, nil
}

// NewWorker implements loadgen.Target.
func (t *target) NewWorker(context.Context, int) (loadgen.Worker, error) { return worker{t}, nil }

// worker is one caller of the client.
type worker struct{ target *target }

// Do runs a put, a get or a list. A get of a missing key fails, as it does for Konsul.
func (w worker) Do(ctx context.Context, op *loadgen.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := fmt.Sprintf("%s%010d", w.target.options.Prefix, op.Key)
	if op.Kind == loadgen.Put {
		_, err := w.target.Put(ctx, key, string(op.Value))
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
