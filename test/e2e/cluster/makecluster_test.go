//go:build e2e

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// What `make cluster` starts is a cluster of three nodes that speak TLS to each other, without any
// other step, and Ctrl-C stops all of it.
func TestMakeCluster(t *testing.T) {
	for n := 1; n <= 3; n++ {
		if err := freeport.Check(fmt.Sprint("127.0.0.1:850", n), fmt.Sprint("127.0.0.1:700", n)); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	for _, sub := range []string{"bin", "deploy"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(harness.Binary(t, harness.Plain), filepath.Join(dir, "bin", "konsul")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"deploy/cluster.sh", "deploy/practice-node.sh"} {
		script, err := os.ReadFile(filepath.Join(harness.Root(), name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), script, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer // read after the end only
	cmd := exec.Command("deploy/cluster.sh")
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	stop := func() error {
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended
		select {
		case err := <-ended:
			return err
		case <-time.After(testkit.Timeout):
			return fmt.Errorf("it goes on after Ctrl-C")
		}
	}
	stopped := false
	t.Cleanup(func() {
		if !stopped {
			t.Logf("%v\n%s", stop(), out.String())
		}
	})
	var nodes []*harness.Client
	for port := 8501; port <= 8503; port++ {
		nodes = append(nodes, harness.NewClient(fmt.Sprint("127.0.0.1:", port)))
	}
	for i, n := range nodes {
		t.Cleanup(n.CloseIdle)
		testkit.Eventually(t, "a node to be ready", func() error {
			if a, err := n.Get(testkit.Context(t), "/health/ready"); err != nil || a.Status != 200 {
				return fmt.Errorf("%v %w", a, err)
			}
			return nil
		})
		port := &harness.Node{Raft: fmt.Sprint("127.0.0.1:", 7001+i)}
		if got := say(t, port, forgedVote("another", "n", 1)); len(got) > 0 {
			t.Errorf("%s answers in plain text: %q", port.Raft, got)
		}
	}
	if _, err := nodes[0].Put(testkit.Context(t), "a", []byte("1"), ""); err != nil {
		t.Fatal(err)
	}
	if e, err := nodes[2].Read(testkit.Context(t), "a", ""); err != nil || e.Value != "1" {
		t.Errorf("%q, %v", e.Value, err)
	}
	stopped = true
	if err := stop(); err != nil || strings.Count(out.String(), "has stopped") != 3 {
		t.Errorf("%v\n%s", err, out.String())
	}
}
