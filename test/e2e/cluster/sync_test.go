//go:build e2e

package cluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const toBadger = `{"persistence": {"enabled": true, "type": "badger"}}`

// inMemory starts a node without persistence.
func inMemory(t *testing.T, variant harness.Variant) (*harness.Cluster, *harness.Node) {
	t.Helper()
	c := harness.Start(t, harness.Options{
		Nodes:   1,
		Variant: variant,
		Env:     settings("KONSUL_PERSISTENCE_ENABLED", "false"),
	})
	return c, c.Nodes[0]
}

func post(t *testing.T, n *harness.Node, target, body string) *harness.Response {
	t.Helper()
	a, err := n.Do(testkit.Context(t), http.MethodPost, target, []byte(body), "Content-Type", "application/json")
	if err != nil {
		t.Fatalf("%s: %v", target, err)
	}
	return a
}

func mustPost(t *testing.T, n *harness.Node, target, body string) *harness.Response {
	t.Helper()
	a := post(t, n, target, body)
	if a.Status != http.StatusOK {
		t.Fatalf("%s: %d %s", target, a.Status, a.Body)
	}
	return a
}

// onDisk restarts a node with persistence.
func onDisk(n *harness.Node) {
	n.SetEnv("KONSUL_PERSISTENCE_ENABLED", "true")
	n.SetEnv("KONSUL_PERSISTENCE_TYPE", "badger")
	n.Start()
}

// A node in memory moves to disk under load. A clean stop after the sync loses nothing, and
// indexes continue. After a kill the directory has the state of the last sync.
func TestMoveFromMemoryToDisk(t *testing.T) {
	harness.Parallel(t)
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprintf("clean=%v", clean), func(t *testing.T) {
			c, n := inMemory(t, harness.Plain)
			if a := post(t, n, "/admin/sync", ""); a.Status != http.StatusConflict {
				t.Errorf("a sync without /admin/config: %d %s", a.Status, a.Body)
			}
			load := c.StartWriters("move/", 8, 400)
			load.Run(t, 0)
			if a := mustPost(t, n, "/admin/config", toBadger); !strings.Contains(string(a.Body), n.DataDir) {
				t.Errorf("%s", a.Body)
			}
			mustPost(t, n, "/admin/sync", "")
			if !clean {
				load.Stop()
			}
			first := mustPut(t, n, "first", "1")
			mustPost(t, n, "/admin/sync", "")
			after := mustPut(t, n, "after", "2")
			load.Stop()
			load.NoWrongErrors(t)
			if clean {
				n.Stop()
			} else {
				n.Kill9()
			}
			onDisk(n)
			c.WaitReady(testkit.Timeout)
			if err := wantValue(n, "first", "1", first); err != nil {
				t.Error(err)
			}
			if err := wantValue(n, "after", "2", after); (err == nil) != clean {
				t.Errorf("a write after the sync: %v", err)
			}
			c.Verify(t, load.Ledger)
			if next := mustPut(t, n, "next", "4"); clean && next <= after {
				t.Errorf("index %d after %d", next, after)
			}
			n.Kill9()
			n.Start() // as an ordinary node on disk
			c.WaitReady(testkit.Timeout)
			if err := wantValue(n, "next", "4", 0); err != nil {
				t.Error(err)
			}
		})
	}
}

// After a kill at any point of a sync, the directory has the complete state or is refused, and
// a second attempt succeeds.
func TestACrashAtAnyPointOfASync(t *testing.T) {
	harness.Parallel(t)
	for _, point := range []string{
		"sync.after-marker", "offline.after-log", "sync.after-snapshot", "sync.after-identity", "sync.after-done",
	} {
		t.Run(point, func(t *testing.T) {
			c, n := inMemory(t, harness.Failpoints)
			n.Kill9()
			n.SetEnv("KONSUL_FAILPOINTS", point+"=kill")
			n.Start()
			c.WaitReady(testkit.Timeout)
			for i := range 200 {
				mustPut(t, n, fmt.Sprint("k", i), "v")
			}
			mustPost(t, n, "/admin/config", toBadger)
			if a, err := n.Do(testkit.Context(t), http.MethodPost, "/admin/sync", nil); err == nil {
				t.Fatalf("it was not killed: %s", a.Body)
			}
			n.Kill9() // waits until the process has ended
			n.SetEnv("KONSUL_FAILPOINTS", "")
			onDisk(n)
			if point == "sync.after-done" {
				c.WaitReady(testkit.Timeout)
				if err := wantValue(n, "k199", "v", 0); err != nil {
					t.Fatal(err)
				}
				return
			}
			testkit.Eventually(t, "the node to refuse half a sync", func() error {
				log, err := os.ReadFile(n.LogFile)
				if err == nil && !strings.Contains(string(log), "holds a sync that did not finish") {
					err = errors.New("it does not say so")
				}
				return err
			})
			if _, err := os.Stat(filepath.Join(n.DataDir, "engine")); err == nil {
				t.Error("an engine was made beside half a sync")
			}
			n.Kill9()
			n.SetEnv("KONSUL_PERSISTENCE_ENABLED", "false")
			n.Start()
			c.WaitReady(testkit.Timeout)
			mustPut(t, n, "second", "attempt")
			mustPost(t, n, "/admin/config", toBadger)
			mustPost(t, n, "/admin/sync", "")
			n.Kill9()
			onDisk(n)
			c.WaitReady(testkit.Timeout)
			if err := wantValue(n, "second", "attempt", 0); err != nil {
				t.Error(err)
			}
		})
	}
}

// A sync does not overwrite unrelated files or the data of another node.
func TestASyncNeedsADirectoryOfItsOwn(t *testing.T) {
	harness.Parallel(t)
	_, n := inMemory(t, harness.Plain)
	if err := os.MkdirAll(n.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(n.DataDir, "precious")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustPost(t, n, "/admin/config", toBadger)
	a := post(t, n, "/admin/sync", "")
	if a.Status != http.StatusConflict || !strings.Contains(string(a.Body), "precious") {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	if _, err := os.Stat(file); err != nil {
		t.Error(err)
	}
	mustPut(t, n, "still", "there")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	mustPost(t, n, "/admin/sync", "")
}
