package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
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

// target is an etcd cluster under load.
type target struct {
	compare.EtcdOptions

	mu sync.Mutex
	// token is shared by all connections, because a login costs the server a bcrypt comparison.
	token string
	conns map[int]*conn
}

// conn is a connection to one member. The target's lock guards workers.
type conn struct {
	*clientv3.Client
	number, workers int
}

func newTarget(o compare.EtcdOptions) loadgen.Target {
	return &target{EtcdOptions: o, conns: make(map[int]*conn)}
}

// NewWorker implements loadgen.Target.
func (t *target) NewWorker(ctx context.Context, id int) (loadgen.Worker, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	number := id
	if t.Connections > 0 {
		number %= t.Connections
	}
	c := t.conns[number]
	if c == nil {
		address := t.Addresses[number%len(t.Addresses)]
		client, err := t.connect(ctx, address)
		if err != nil {
			return nil, fmt.Errorf("connecting to %s: %w", address, err)
		}
		c = &conn{Client: client, number: number}
		t.conns[number] = c
	}
	c.workers++
	return &worker{target: t, conn: c}, nil
}

// connect returns a client whose connection is established. t.mu is held.
func (t *target) connect(ctx context.Context, address string) (client *clientv3.Client, err error) {
	if t.Login != nil && t.token == "" {
		t.token, err = t.Login(ctx)
		if err != nil {
			return nil, fmt.Errorf("authenticating: %w", err)
		}
	}
	client, err = clientv3.New(clientv3.Config{Endpoints: []string{address}, TLS: t.TLS, Token: t.token, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	// The client connects at its first request, which must not be a measured one.
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := client.Get(ctx, t.Prefix, clientv3.WithSerializable()); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// worker is one client of the load.
type worker struct {
	target  *target
	conn    *conn
	session *concurrency.Session // of WithLock
}

// Do runs a put, a get or a list. A get of a missing key fails, as it does for Konsul.
func (w *worker) Do(ctx context.Context, op *loadgen.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := fmt.Sprintf("%s%010d", w.target.Prefix, op.Key)
	if op.Kind == loadgen.Put {
		_, err := w.conn.Put(ctx, key, string(op.Value))
		return err
	}
	var opts []clientv3.OpOption
	if w.target.Stale {
		opts = append(opts, clientv3.WithSerializable())
	}
	if op.Kind == loadgen.List {
		key = loadgen.ListPrefix(key)
		opts = append(opts, clientv3.WithPrefix())
	}
	resp, err := w.conn.Get(ctx, key, opts...)
	if err == nil && len(resp.Kvs) == 0 {
		return errMissing
	}
	return err
}

// Close closes the connection if no other worker uses it.
func (w *worker) Close() error {
	_ = w.endSession() // otherwise it expires
	w.target.mu.Lock()
	defer w.target.mu.Unlock()
	w.conn.workers--
	if w.conn.workers > 0 {
		return nil
	}
	delete(w.target.conns, w.conn.number)
	return w.conn.Close()
}
