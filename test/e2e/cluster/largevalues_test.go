//go:build e2e

package cluster

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A session that holds locks on hundreds of the largest values ends on nodes with 1 GiB of
// memory, and the nodes can restart.
func TestASessionOfLargeValuesEndsInLittleMemory(t *testing.T) {
	testkit.Long(t)
	const keys = 700
	// From the start on: a node reads then how much memory it may have.
	little := func(int) []string { return []string{"prlimit", fmt.Sprintf("--data=%d", 1<<30)} }
	c := harness.Start(t, harness.Options{Nodes: 3, Env: settings(), Prefix: little})
	n := c.Leader()
	if limit := n.MustMetric("go_gc_gomemlimit_bytes"); limit != 512<<20 { // a higher one ends a node only now and then
		t.Errorf("Go's memory limit is %.0f bytes, want half of ulimit -d", limit)
	}
	ask := func(method, path, body string, answer any) (int, error) {
		req, err := http.NewRequestWithContext(testkit.Context(t), method, "http://"+n.HTTP+path,
			strings.NewReader(body))
		if err != nil {
			return 0, err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		return resp.StatusCode, json.NewDecoder(resp.Body).Decode(answer)
	}
	var session struct {
		ID string `json:"id"`
	}
	status, err := ask("POST", "/sessions", `{"lock_delay":"0s"}`, &session)
	if status != http.StatusCreated || err != nil {
		t.Fatal(status, err)
	}
	value := make([]byte, 512<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var ignored any
	for i := range keys {
		status, err := ask("PUT", fmt.Sprintf("/kv/large/%d?acquire=%s", i, session.ID), string(value), &ignored)
		if status != http.StatusOK || err != nil {
			t.Fatalf("key %d: %d %v", i, status, err)
		}
	}
	// on a slow machine this may take longer than the request's timeout
	_, _ = ask("DELETE", "/sessions/"+session.ID, "", &ignored)
	if err := testkit.Poll(2*testkit.Timeout, func() error {
		for _, node := range c.Nodes {
			if !node.Running() {
				t.Fatalf("%s has ended: %s", node.Name, node.Log(2000))
			}
		}
		for _, i := range []int{0, keys / 2, keys - 1, 99} { // 99 is the last in key order
			var kv struct {
				Session string `json:"session"`
			}
			status, err := ask("GET", fmt.Sprint("/kv/large/", i), "", &kv)
			if status != http.StatusOK || err != nil || kv.Session != "" {
				return fmt.Errorf("key %d: status %d, held by %q: %w", i, status, kv.Session, err)
			}
		}
		return nil
	}); err != nil {
		t.Fatalf("waiting for the session to release its keys: %v", err)
	}
	n.Restart()
	n.WaitReady(testkit.Timeout)
	mustPut(t, n, "after", "it")
}
