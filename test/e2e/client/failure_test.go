//go:build e2e

package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestRealClusterWithFailures(t *testing.T) {
	t.Parallel()
	cluster, c := startCluster(t, nil)
	t.Run("a lock and a service outlive the leader", func(t *testing.T) {
		helpersOutlive(testkit.Context(t), t, c, cluster)
	})
	t.Run("a node that hangs", func(t *testing.T) { hangingNode(testkit.Context(t), t, c, cluster) })
	t.Run("a killed leader", func(t *testing.T) { killedLeader(testkit.Context(t), t, c, cluster) })
}

func BenchmarkLeavingANodeThatHangs(b *testing.B) {
	cluster, c := startCluster(b, nil)
	hangingNode(testkit.Context(b), b, c, cluster)
}

// helpersOutlive kills the leader. The lock must stay held, and the service registered.
func helpersOutlive(ctx context.Context, t *testing.T, c *client.Client, cluster *harness.Cluster) {
	t.Helper()
	lock, err := c.Lock(ctx, "outlive", client.LockOptions{TTL: 20 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	kept, err := c.KeepAlive(ctx, client.Service{Name: "outlive", Address: "h", TTL: 20 * time.Second},
		client.KeepAliveOptions{})
	if err != nil {
		t.Fatal(err)
	}
	leader := cluster.Leader()
	leader.Kill9()
	if _, err := c.Put(ctx, "after the leader", nil); err != nil {
		t.Fatal(err)
	}
	if entry, err := c.Get(ctx, "outlive"); err != nil || entry.Session != lock.Session || !lock.Held() {
		t.Errorf("%+v, %v, %v", entry, err, lock.Err())
	}
	if _, err := c.Service(ctx, "outlive"); err != nil {
		t.Error(err)
	}
	if err := lock.Unlock(ctx); err != nil {
		t.Error(err)
	}
	if err := kept.Close(ctx); err != nil {
		t.Error(err)
	}
	leader.Start()
	cluster.WaitReady(60 * time.Second)
}

// hangingNode pauses a follower with waiting requests, which must get the changes from the other
// nodes.
func hangingNode(ctx context.Context, t testing.TB, c *client.Client, cluster *harness.Cluster) {
	t.Helper()
	leader := cluster.Leader()
	var hanging *harness.Node
	var others []string
	for _, n := range cluster.Nodes {
		if n != leader && hanging == nil {
			hanging = n
			continue
		}
		others = append(others, n.HTTP)
	}
	put, err := c.Put(ctx, "hang", nil)
	if err != nil {
		t.Fatal(err)
	}
	waits := map[string]func(*client.Client) error{
		"blocking read": func(c *client.Client) error {
			_, err := c.Get(ctx, "hang", client.Wait(put.ModifyIndex, 0))
			return err
		},
		"watch": func(c *client.Client) error {
			for change, err := range c.Watch(ctx, client.WatchOptions{Key: "hang", From: put.ModifyIndex}) {
				if err != nil || len(change.Events) > 0 {
					return err
				}
			}
			return nil
		},
		"watch of a service": func(c *client.Client) error {
			for instances, err := range c.WatchService(ctx, "hang") {
				if err != nil || len(instances) > 0 {
					return err
				}
			}
			return nil
		},
	}
	done := make(chan error, len(waits))
	for name, wait := range waits {
		waiting := newClient(t, client.Config{Addresses: append([]string{hanging.HTTP}, others...)})
		go func() {
			err := wait(waiting)
			if err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
			done <- err
		}()
	}
	testkit.Until(t, "all wait", func() bool {
		n, err := hanging.Metric(ctx, "konsul_http_waiting")
		return err == nil && int(n) == len(waits)
	})
	hanging.Pause()
	defer func() {
		hanging.Resume()
		hanging.WaitReady(time.Minute)
	}()
	writer := newClient(t, client.Config{Addresses: others, AutoIdempotency: true})
	if _, err := writer.Put(ctx, "hang", []byte("news")); err != nil {
		t.Fatal(err)
	}
	if _, err := writer.Register(ctx, client.Service{Name: "hang", Address: "h", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	for range waits {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	// The client needs 5 s. Without probes and comments it would need at least 45 s.
	testkit.AtMost(t, "time to leave the node", time.Since(begin), 12*time.Second)
}

// killedLeader kills the leader during writes. With idempotency keys every write succeeds, and a
// watch yields each exactly once, in order.
func killedLeader(ctx context.Context, t *testing.T, c *client.Client, cluster *harness.Cluster) {
	t.Helper()
	const writes = 150
	var start client.Meta
	if _, err := c.Put(ctx, "start", nil, client.WithMeta(&start)); err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	go func() {
		for i := range writes {
			// Each key must be new, so a write that is applied twice fails.
			if _, err := c.Put(ctx, fmt.Sprintf("kill/%04d", i), []byte("v"), client.CAS(0)); err != nil {
				written <- fmt.Errorf("write %d: %w", i, err)
				return
			}
			if i == writes/3 {
				leader, err := cluster.TryLeader()
				if err == nil {
					err = leader.TryKill9()
				}
				if err != nil {
					written <- err
					return
				}
			}
		}
		written <- nil
	}()
	seen := 0
	for change, err := range c.Watch(ctx, client.WatchOptions{Prefix: "kill/", From: start.Index}) {
		if err != nil {
			t.Fatal(err)
		}
		event := change.Events[0]
		if want := fmt.Sprintf("kill/%04d", seen); event.Key != want {
			t.Fatalf("event of %s, want %s", event.Key, want)
		}
		seen++
		if seen == writes {
			break
		}
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}

// plannedRestarts restarts each node during writes without idempotency keys, which must all
// succeed.
func plannedRestarts(ctx context.Context, t *testing.T, c *client.Client, cluster *harness.Cluster) {
	t.Helper()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	writers := testkit.Size(4, 16)
	done := make(chan error, writers)
	for i := range writers {
		one := newClient(t, client.Config{Addresses: c.Addresses()})
		go func() {
			for writing.Err() == nil {
				if _, err := one.Put(ctx, fmt.Sprintf("restart/%d", i), nil); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
	}
	for _, n := range cluster.Nodes {
		n.Stop()
		n.Start()
		n.WaitReady(time.Minute)
	}
	stop()
	for range writers {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
