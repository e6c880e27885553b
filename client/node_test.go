package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// startCluster starts three real nodes and returns a client of all of them.
func startCluster(t *testing.T, env map[string]string) (*harness.Cluster, *client.Client) {
	t.Helper()
	cluster := harness.Start(t, harness.Options{Nodes: 3, Env: env})
	return cluster, newClient(t, client.Config{Addresses: strings.Split(cluster.Addresses(), ","), AutoIdempotency: true})
}

func TestRealCluster(t *testing.T) {
	t.Parallel()
	// A busy machine must not cause an election, which fails writes without idempotency keys.
	cluster, c := startCluster(t, map[string]string{"KONSUL_RAFT_HEARTBEAT_TIMEOUT": "2s", "KONSUL_RAFT_LEADER_LEASE_TIMEOUT": "2s"})
	t.Run("odd keys and values survive every path", func(t *testing.T) { oddKeys(testkit.Context(t), t, c) })
	t.Run("conditions", func(t *testing.T) { conditions(testkit.Context(t), t, c) })
	t.Run("blocking reads", func(t *testing.T) { blockingRead(testkit.Context(t), t, c) })
	t.Run("cluster", func(t *testing.T) { clusterCalls(testkit.Context(t), t, c, cluster) })
	t.Run("services", func(t *testing.T) { services(testkit.Context(t), t, c) })
	t.Run("checks of nodes", func(t *testing.T) { nodeChecks(testkit.Context(t), t, c) })
	t.Run("sessions and locks", func(t *testing.T) { sessionsAndLocks(testkit.Context(t), t, c) })
	t.Run("a lock on a key in use", func(t *testing.T) { lockKeepsTheRest(testkit.Context(t), t, c) })
	t.Run("a counter with 20 workers", func(t *testing.T) { counter(testkit.Context(t), t, cluster) })
	t.Run("repeated additions", func(t *testing.T) { repeatedAdditions(testkit.Context(t), t, c) })
	t.Run("guards", func(t *testing.T) { guards(testkit.Context(t), t, c, cluster.Leader()) })
	t.Run("planned restarts", func(t *testing.T) {
		testkit.Costly(t)
		plannedRestarts(testkit.Context(t), t, c, cluster)
	})
}

func TestRealClusterWithFailures(t *testing.T) {
	testkit.Costly(t)
	t.Parallel()
	testkit.Perf(t)
	cluster, c := startCluster(t, nil)
	t.Run("a lock and a service outlive the leader", func(t *testing.T) { helpersOutlive(testkit.Context(t), t, c, cluster) })
	t.Run("a node that hangs", func(t *testing.T) { hangingNode(testkit.Context(t), t, c, cluster) })
	t.Run("a killed leader", func(t *testing.T) { killedLeader(testkit.Context(t), t, c, cluster) })
}

func oddKeys(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	want := map[string][]byte{}
	for i, key := range []string{"plain", "a//b", "../x", "./y", "%2F", "a b+c", "?q#f", "/lead", "trail/", "\x00", "\xff\xfe/", "😀",
		"http://h/p", strings.Repeat("k", client.MaxKeyLen-4)} {
		want["odd/"+key[:min(len(key), client.MaxKeyLen-4)]] = [][]byte{{}, []byte("text <&>"), {0, 0xff}, bytes.Repeat([]byte{'v'}, client.MaxValueLen)}[i%4]
	}
	var start client.Meta
	if _, err := c.Put(ctx, "before", nil, client.WithMeta(&start)); err != nil {
		t.Fatal(err)
	}
	for key, value := range want {
		if _, err := c.Put(ctx, key, value, client.Flags(7)); err != nil {
			t.Fatalf("put %q: %v", key, err)
		}
		if entry, err := c.Get(ctx, key); err != nil || !bytes.Equal(entry.Value, value) || entry.Flags != 7 {
			t.Fatalf("get %q: %+v, %v", key, entry, err)
		}
	}
	same := func(how string, got map[string][]byte) {
		t.Helper()
		if !maps.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%s: %d keys, want %d: %.200q", how, len(got), len(want), slices.Sorted(maps.Keys(got)))
		}
	}
	got := map[string][]byte{}
	for entry, err := range c.List(ctx, client.ListOptions{Prefix: "odd/", PageSize: 3}) {
		if err != nil {
			t.Fatal(err)
		}
		got[entry.Key] = entry.Value
	}
	same("list", got)
	var keys []string
	for key, err := range c.Keys(ctx, client.ListOptions{Prefix: "odd/", PageSize: 5}) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	if !slices.Equal(keys, slices.Sorted(maps.Keys(want))) {
		t.Errorf("keys %.200q", keys)
	}
	got, missing, err := c.BatchGet(ctx, append(keys, "odd/none\xff"))
	if err != nil || !slices.Equal(missing, []string{"odd/none\xff"}) {
		t.Errorf("batch get: missing %q, %v", missing, err)
	}
	same("batch get", got)
	got = map[string][]byte{}
	for change, err := range c.Watch(ctx, client.WatchOptions{Prefix: "odd/", From: start.Index}) {
		if err != nil {
			t.Fatal(err)
		}
		for _, event := range change.Events {
			got[event.Key] = event.Entry.Value
		}
		if len(got) == len(want) {
			break
		}
	}
	same("watch", got)
	small := map[string][]byte{}
	txn := c.Txn()
	for key, value := range want {
		if len(value) < 1000 {
			small[key] = append(value, '!')
			txn.If(client.CompareValue(key, "=", value)).Then(client.OpGet(key))
		}
	}
	result, err := txn.Commit(ctx)
	if err != nil || !result.Succeeded || len(result.Results) != len(small) {
		t.Fatalf("transaction: %+v, %v", result, err)
	}
	if _, err := c.BatchSet(ctx, small); err != nil {
		t.Fatal(err)
	}
	maps.Copy(want, small)
	got, _, err = c.BatchGet(ctx, keys)
	if err != nil {
		t.Fatal(err)
	}
	same("batch set", got)
	if n, err := c.BatchDelete(ctx, keys[:3]); err != nil || n != 3 {
		t.Errorf("batch delete: %d, %v", n, err)
	}
	if _, err := c.BatchDelete(ctx, nil); err == nil || !strings.Contains(err.Error(), "empty") {
		t.Errorf("batch delete without keys: %v", err)
	}
	if deleted, err := c.Delete(ctx, keys[3]); err != nil || !deleted {
		t.Errorf("delete: %v, %v", deleted, err)
	}
	if n, err := c.DeletePrefix(ctx, "odd/"); err != nil || n != len(want)-4 {
		t.Errorf("delete prefix: %d, %v", n, err)
	}
}

func conditions(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	put, err := c.Put(ctx, "cond", []byte("1"), client.CAS(0))
	if err != nil {
		t.Fatal(err)
	}
	for name, cas := range map[string]uint64{"absent": 0, "older": put.ModifyIndex - 1} {
		if _, err := c.Put(ctx, "cond", nil, client.CAS(cas)); !client.IsCASConflict(err) {
			t.Errorf("put if %s: %v", name, err)
		}
	}
	if _, err := c.Delete(ctx, "cond", client.CAS(put.ModifyIndex+1)); !client.IsCASConflict(err) {
		t.Errorf("delete: %v", err)
	}
	_, err = c.Txn().Then(client.OpGet("cond"), client.OpSet("cond", nil).WithCAS(0)).Commit(ctx)
	var failed *client.Error
	if !errors.As(err, &failed) || !client.IsCASConflict(err) || failed.Op != 1 || failed.ModifyIndex != put.ModifyIndex {
		t.Errorf("transaction: %+v", err)
	}
	if _, err := c.Get(ctx, "none"); !client.IsNotFound(err) {
		t.Errorf("get: %v", err)
	}
	if entry, err := c.Get(ctx, "cond", client.At(put.ModifyIndex)); err != nil || entry.ModifyIndex != put.ModifyIndex {
		t.Errorf("get the past: %+v, %v", entry, err)
	}
	if _, err := c.Put(ctx, "cond", make([]byte, 512<<10+1)); err == nil || client.IsNotApplied(err) {
		t.Errorf("too large: %v", err)
	}
}

func blockingRead(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	put, err := c.Put(ctx, "block", []byte("1"))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		entry, err := c.Get(ctx, "block", client.Wait(put.ModifyIndex, time.Minute))
		if err == nil && string(entry.Value) != "2" {
			err = fmt.Errorf("value %q", entry.Value)
		}
		done <- err
	}()
	if _, err := c.Put(ctx, "block", []byte("2")); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func clusterCalls(ctx context.Context, t *testing.T, c *client.Client, cluster *harness.Cluster) {
	t.Helper()
	peers, err := c.Cluster().Peers(ctx)
	if err != nil || len(peers) != 3 {
		t.Fatalf("peers %+v, %v", peers, err)
	}
	leader, err := c.Cluster().Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	to := peers[slices.IndexFunc(peers, func(p client.Peer) bool { return p.ID != leader.ID })]
	if got, err := c.Cluster().Transfer(ctx, to.ID); err != nil || got != to.ID {
		t.Errorf("transfer to %s: %s, %v", to.ID, got, err)
	}
	if _, err := c.Cluster().Snapshot(ctx); err != nil {
		t.Errorf("snapshot: %v", err)
	}
	var meta client.Meta
	if _, err := c.Put(ctx, "digest", nil, client.WithMeta(&meta)); err != nil {
		t.Fatal(err)
	}
	digests := map[client.Digest]bool{}
	for _, n := range cluster.Nodes {
		one, err := c.Cluster().Node(n.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		digest, err := one.Cluster().Digest(ctx, meta.Index)
		if err != nil {
			t.Fatal(err)
		}
		digests[digest] = true
		testkit.Eventually(t, "the health of "+n.Name, func() error {
			health, err := one.Admin().Health(ctx)
			if err == nil && health.Status != "healthy" {
				err = fmt.Errorf("%+v", health)
			}
			return errors.Join(err, one.Admin().Ready(ctx))
		})
	}
	if len(digests) != 1 {
		t.Errorf("digests differ: %v", digests)
	}
	if err := c.Cluster().Leave(ctx, "nobody"); !client.IsNotFound(err) {
		t.Errorf("leave: %v", err)
	}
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
