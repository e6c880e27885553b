//go:build e2e && docker

package docs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// clients write unique keys and acquire a lock through all nodes in turn, also through nodes that
// are down, until the test ends.
type clients struct {
	t     *testing.T
	nodes map[int]*harness.Client // by the number in the name of the service

	mu     sync.Mutex
	writes map[string]time.Time // when each key was acknowledged
	locks  int                  // the number of acquisitions
}

func startClients(t *testing.T, token string) *clients {
	t.Helper()
	c := &clients{t: t, nodes: map[int]*harness.Client{}, writes: map[string]time.Time{}}
	for n := 1; n <= 4; n++ {
		c.nodes[n] = harness.NewClient(fmt.Sprint("127.0.0.1:", 8500+n)).As(token)
		t.Cleanup(c.nodes[n].CloseIdle)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { c.repeat(c.write) })
	wg.Go(func() { c.repeat(c.locker()) })
	return c
}

// repeat calls step with each node in turn.
func (c *clients) repeat(step func(ctx context.Context, node *harness.Client, i int)) {
	for i := 0; c.t.Context().Err() == nil; i++ {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		step(ctx, c.nodes[1+i%len(c.nodes)], i)
		cancel()
		harness.Hold(c.t.Context(), 20*time.Millisecond)
	}
}

func (c *clients) write(ctx context.Context, node *harness.Client, i int) {
	key := "drill/" + strconv.Itoa(i)
	if _, err := node.Put(ctx, key, []byte(key), ""); err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.writes[key] = time.Now()
	}
}

// locker returns a step that acquires a lock with a new session, and checks that its fencing token
// is above all earlier ones.
func (c *clients) locker() func(context.Context, *harness.Client, int) {
	var newest uint64
	return func(ctx context.Context, node *harness.Client, _ int) {
		session, err := node.CreateSession(ctx, 2*time.Second, 0)
		if err != nil {
			return
		}
		defer node.DestroySession(ctx, session) // otherwise it expires
		token, err := node.Acquire(ctx, "lock", session, nil)
		if err != nil {
			return
		}
		assert.Greater(c.t, token, newest, "the fencing token")
		newest = token
		c.mu.Lock()
		defer c.mu.Unlock()
		c.locks++
	}
}

// waitForVoters waits until the nodes are ready and the only members, and until both clients
// succeed.
func (c *clients) waitForVoters(nodes ...int) {
	c.t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, fmt.Sprint("konsul", n, " votes: true"))
	}
	for _, n := range nodes {
		testkit.Eventually(c.t, fmt.Sprint("konsul", n, " to be ready with ", want), func() error {
			return hasMembers(testkit.Context(c.t), c.nodes[n], want)
		})
	}
	refused, err := c.nodes[nodes[0]].As("").Get(testkit.Context(c.t), "/kv/lock")
	require.NoError(c.t, err)
	require.Equal(c.t, http.StatusUnauthorized, refused.Status, "a request without a token")

	counts := func() (writes, locks int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.writes), c.locks
	}
	writes, locks := counts()
	testkit.Until(c.t, "more writes and locks", func() bool {
		w, l := counts()
		return w >= writes+10 && l >= locks+2
	})
}

func hasMembers(ctx context.Context, node *harness.Client, want []string) error {
	var status harness.Status
	for _, path := range []string{"/health/ready", "/cluster/status"} {
		response, err := node.Get(ctx, path)
		if err != nil {
			return err
		}
		if err := cmp.Or(response.Want(http.StatusOK), response.JSON(&status)); err != nil {
			return err
		}
	}
	var members []string
	for _, p := range status.Peers {
		members = append(members, fmt.Sprint(p.ID, " votes: ", p.Voter))
	}
	slices.Sort(members)
	if !slices.Equal(members, want) {
		return fmt.Errorf("the members are %q", members)
	}
	return nil
}

// requireWrites checks that a node has every write that was acknowledged before the given time. It
// returns the time of the oldest write that is missing, or the present time.
func (c *clients) requireWrites(node int, before time.Time) (oldestMissing time.Time) {
	c.t.Helper()
	c.mu.Lock()
	missing, oldestMissing := maps.Clone(c.writes), time.Now()
	c.mu.Unlock()
	var entries []harness.Entry
	testkit.Eventually(c.t, "the list of keys", func() (err error) {
		entries, err = c.nodes[node].List(testkit.Context(c.t), "drill/", "")
		return err
	})
	for _, e := range entries {
		require.Equal(c.t, e.Key, e.Value)
		delete(missing, e.Key)
	}
	for key, at := range missing {
		require.False(c.t, at.Before(before), "konsul%d has lost %s, which is %s too old for that",
			node, key, before.Sub(at))
		if at.Before(oldestMissing) {
			oldestMissing = at
		}
	}
	return oldestMissing
}

// requireKeys checks that keys has every write that was acknowledged before the given time.
func (c *clients) requireKeys(keys []string, before time.Time) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, at := range c.writes {
		if at.Before(before) {
			require.Contains(c.t, keys, key)
		}
	}
}

// waitForBackup waits until the bucket has all writes up to the given time, and returns the
// recovery point.
func (c *clients) waitForBackup(upTo time.Time) (recoveryPoint time.Time) {
	c.t.Helper()
	testkit.Until(c.t, "a backup in the bucket", func() bool {
		for _, node := range c.nodes {
			seconds, err := node.Metric(testkit.Context(c.t), "konsul_backup_recovery_point_timestamp_seconds")
			recoveryPoint = time.UnixMilli(int64(seconds * 1000))
			if err == nil && recoveryPoint.After(upTo) {
				return true
			}
		}
		return false
	})
	return recoveryPoint
}

// forget removes the writes of a period from later checks, because a disaster may have lost them.
func (c *clients) forget(from, to time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.writes, func(_ string, at time.Time) bool { return !at.Before(from) && at.Before(to) })
}
