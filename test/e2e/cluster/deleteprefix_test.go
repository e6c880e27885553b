//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// othersWait bounds the delay of other clients while a prefix with many keys is deleted. On two
// idle processors it is 100 ms; it used to be 4 s for 100,000 keys.
const othersWait = 2 * time.Second

// One request deletes any number of keys at once without blocking other clients. Watchers get
// an event for every key, and the nodes, increments and restores agree.
func TestDeletingAPrefixWithManyKeys(t *testing.T) {
	harness.Parallel(t)
	deletePrefixScenario(t)
}

func BenchmarkDeletingAPrefixWithManyKeys(b *testing.B) { deletePrefixScenario(b) }

func deletePrefixScenario(t testing.TB) {
	keys := harness.Size(70_000, 100_000, 1_000_000) // more than the ring of events holds
	c := stable(t)
	n := c.Other(c.Leader())
	fillPrefix(t, n, "mass/", keys)
	start := mustPut(t, n, "mass", "not below the prefix")
	full := mustBackup(t, n, "full.snap", 0)
	w := follow(t, "a watcher", "mass", start, c.Nodes...)

	slowest := othersWhile(t, c, func() {
		if got := deletePrefix(t, n, "mass/"); got != keys {
			t.Errorf("%d keys deleted, want %d", got, keys)
		}
		end := mustPut(t, n, "mass/again", "after it")
		for _, n := range c.Nodes {
			if list, err := n.List(testkit.Context(t), "mass/", ""); err != nil || len(list) != 1 {
				t.Errorf("%s lists %d keys after the deletion: %v", n.Name, len(list), err)
			}
		}
		seen := w.upTo(t, end)
		if err := ordered(seen); err != nil || len(seen) != keys+1 {
			t.Errorf("the watcher has %d events, want %d: %v", len(seen), keys+1, err)
		}
	})
	testkit.AtMost(t, "slowest request of another client", slowest, othersWait)
	t.Logf("another client waited %v at most", slowest)
	before := c.SameDigest()

	mustBackup(t, n, "inc.snap", full)
	a, err := n.Post(testkit.Context(t), "/restore", map[string]any{"path": []string{"full.snap", "inc.snap"}})
	if err == nil {
		err = a.Want(http.StatusOK)
	}
	if err != nil {
		t.Fatal(err)
	}
	if list, err := n.List(testkit.Context(t), "mass", ""); err != nil || len(list) != 2 {
		t.Errorf("%d keys after the restore, want 2: %v", len(list), err)
	}
	t.Logf("%d records before, %d after the restore", before.Records, c.SameDigest().Records)
}

// fillPrefix imports keys below a prefix.
func fillPrefix(t testing.TB, n *harness.Node, prefix string, keys int) {
	t.Helper()
	var body bytes.Buffer
	body.WriteString(`{"kv":{`)
	for i := range keys {
		if i > 0 {
			body.WriteByte(',')
		}
		fmt.Fprintf(&body, `"%s%08d":"value %d"`, prefix, i, i)
	}
	body.WriteString(`}}`)
	resp, err := http.Post("http://"+n.HTTP+"/import", "application/json", &body)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("import: %s", resp.Status)
	}
}

// mustBackup saves a backup on a node, an increment if since is not 0, and returns its index.
func mustBackup(t testing.TB, n *harness.Node, path string, since uint64) uint64 {
	t.Helper()
	var made struct{ Index uint64 }
	a, err := n.Post(testkit.Context(t), "/backup", map[string]any{"path": path, "since": since})
	if err == nil {
		err = a.Want(http.StatusOK)
	}
	if err == nil {
		err = a.JSON(&made)
	}
	if err != nil {
		t.Fatalf("backup %s: %v", path, err)
	}
	return made.Index
}

func deletePrefix(t testing.TB, n *harness.Node, prefix string) int {
	t.Helper()
	var out struct{ Deleted int }
	a, err := n.Do(testkit.Context(t), http.MethodDelete, "/kv?prefix="+prefix, nil)
	if err == nil {
		err = a.Want(http.StatusOK)
	}
	if err == nil {
		err = a.JSON(&out)
	}
	if err != nil {
		t.Fatalf("deleting %s: %v", prefix, err)
	}
	return out.Deleted
}

// othersWhile runs a client on each node that writes and reads during fn, and returns the
// duration of the slowest request. None may fail.
func othersWhile(t testing.TB, c *harness.Cluster, fn func()) (slowest time.Duration) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, n := range c.Nodes {
		wg.Go(func() {
			key := fmt.Sprint("other/", i)
			for ctx.Err() == nil {
				for _, request := range []func() error{
					func() error { _, err := n.Put(testkit.Context(t), key, []byte("x"), ""); return err },
					func() error { _, err := n.Read(testkit.Context(t), key, ""); return err },
				} {
					begin := time.Now()
					err := request()
					took := time.Since(begin)
					if err != nil {
						t.Errorf("%s: another client: %v", n.Name, err)
					}
					mu.Lock()
					slowest = max(slowest, took)
					mu.Unlock()
				}
				harness.Hold(ctx, 10*time.Millisecond)
			}
		})
	}
	fn()
	stop()
	wg.Wait()
	return slowest
}
