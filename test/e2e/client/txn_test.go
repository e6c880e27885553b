//go:build e2e

package client_test

import (
	"context"
	"math"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

// counter has 20 workers add through all nodes. Each sum is returned once, without a conflict.
func counter(ctx context.Context, t *testing.T, cluster *harness.Cluster) {
	t.Helper()
	const workers, each = 20, 5
	sums := make([]int64, workers*each)
	var wg sync.WaitGroup
	for w := range workers {
		c := newClient(t, client.Config{Addresses: []string{cluster.Nodes[w%len(cluster.Nodes)].HTTP}})
		wg.Go(func() {
			for i := range each {
				sum, err := c.Add(ctx, "count/a b+&\xff", 1)
				assert.NoError(t, err)
				sums[w*each+i] = sum
			}
		})
	}
	wg.Wait()
	slices.Sort(sums)
	for i, sum := range sums {
		require.EqualValues(t, i+1, sum)
	}
}

func repeatedAdditions(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	const key, large = "count/once", int64(1<<60 + 1)
	txn := c.Txn().Then(client.OpAdd(key, -large), client.OpAdd(key, 7), client.OpGet(key))
	for range 2 {
		sum, err := c.Add(ctx, key, large, client.IdempotencyKey("add"))
		require.NoError(t, err)
		require.Equal(t, large, sum)
		result, err := txn.Commit(ctx, client.IdempotencyKey("two adds"))
		require.NoError(t, err)
		require.EqualValues(t, 7, result.Results[1].Sum)
		require.Equal(t, "7", string(result.Results[2].Entry.Value))
	}
	_, err := c.Add(ctx, key, math.MaxInt64)
	require.ErrorIs(t, err, client.ErrOverflow)
	_, err = c.Txn().Then(client.OpSet(key, nil), client.OpAdd(key, 1)).Commit(ctx)
	require.ErrorIs(t, err, client.ErrNotInteger)
}

// guards restores a backup with two locks: one has ended since, and the other is still held.
func guards(ctx context.Context, t *testing.T, c *client.Client, node *harness.Node) {
	t.Helper()
	lock := func(key string) *client.Lock {
		l, err := c.Lock(ctx, key, client.LockOptions{TTL: time.Minute, LockDelay: time.Minute})
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Unlock(context.WithoutCancel(ctx)) })
		return l
	}
	writes := func(conditions ...client.Compare) bool {
		result, err := c.Txn().If(conditions...).Then(client.OpSet("guard/data", nil)).Commit(ctx)
		require.NoError(t, err)
		return result.Succeeded
	}
	former, kept := lock("guard/former"), lock("guard/kept")
	require.True(t, writes(former.Guard(), kept.Guard()))
	backup, err := node.Get(ctx, "/snapshot")
	require.NoError(t, err)

	require.NoError(t, former.Unlock(ctx))
	successor := lock(former.Key)
	require.True(t, writes(successor.Guard()))
	require.False(t, writes(kept.Guard(), former.Guard()))
	require.NoError(t, kept.Err(), "another condition has ended the lock")

	restored, err := node.Do(ctx, http.MethodPut, "/snapshot", backup.Body)
	require.NoError(t, err)
	require.NoError(t, restored.Want(http.StatusOK))
	require.True(t, writes(client.CompareSession(former.Key, "=", former.Session)))
	require.False(t, writes(former.Guard()), "the lock delay of the successor runs")
	require.False(t, writes(successor.Guard()))
	require.ErrorIs(t, successor.Err(), client.ErrLockLost)
	require.True(t, writes(kept.Guard()), "the lock is held, but its holder cannot write")

	// The session gets a new token, so it still holds the key when the guard fails.
	again, err := c.Acquire(ctx, kept.Key, nil, kept.Session)
	require.NoError(t, err)
	require.False(t, writes(client.CompareLockIndex(kept.Key, "=", again.LockIndex), kept.Guard()))
	require.ErrorIs(t, kept.Err(), client.ErrLockLost)
	require.ErrorIs(t, kept.Unlock(ctx), client.ErrLockLost)
	require.True(t, writes(client.CompareSession(kept.Key, "=", "")), "Unlock has not released the key")
}
