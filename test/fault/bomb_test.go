//go:build e2e

package fault

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A backup that unpacks to more than a member's disk can hold is refused before anything
// changes, whichever node receives it, and the cluster continues to work.
func TestABackupLargerThanADisk(t *testing.T) {
	testkit.Long(t)
	small := newDisk(t, "xfs", 800)
	c := harness.Start(t, harness.Options{Nodes: 3, DataDir: func(i int) string {
		if i == 0 {
			return filepath.Join(small.mount, "data")
		}
		return filepath.Join(t.TempDir(), "data")
	}})
	bomb := largeBackup(t, 2000)
	t.Logf("%d bytes", len(bomb))
	for _, n := range c.Nodes[:2] {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		_, err := n.Put(ctx, "before", []byte(n.Name), "")
		must(t, err)
		a, err := n.Do(ctx, "PUT", "/snapshot", bomb)
		must(t, err)
		if a.Status != 503 || !strings.Contains(string(a.Body), "disk_full") ||
			!strings.Contains(string(a.Body), "the restore needs") {
			t.Errorf("%s answers %d: %s", n.Name, a.Status, a.Body)
		}
		if e, err := n.Read(ctx, "before", ""); err != nil || string(e.Bytes()) != n.Name {
			t.Errorf("%s has %q, %v", n.Name, e.Bytes(), err)
		}
	}
	c.WaitReady(testkit.Timeout)
	c.SameDigest()
}

// An offline restore writes only a compressed snapshot. It must not succeed if the node then cannot
// build its engine and accept writes.
func TestAnOfflineRestoreNeedsSpaceForTheNode(t *testing.T) {
	small := newDisk(t, "xfs", 600)
	c := harness.New(t, harness.Options{DataDir: func(int) string { return filepath.Join(small.mount, "data") }})
	restore := func(keys int) (string, error) {
		cmd := exec.Command(harness.Binary(t, harness.Plain), "backup", "restore", "-",
			"--data-dir", c.Nodes[0].DataDir)
		cmd.Stdin = bytes.NewReader(largeBackup(t, keys))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	out, err := restore(600)
	if err == nil || !strings.Contains(out, "MiB to start") {
		t.Fatalf("a restore of 300 MiB: %v: %s", err, out)
	}
	out, err = restore(200)
	if err != nil {
		t.Fatalf("a restore of 100 MiB: %v: %s", err, out)
	}
	c.Nodes[0].Start()
	c.WaitReady(testkit.Timeout)
	_, err = c.Nodes[0].Put(testkit.Context(t), "new", []byte("value"), "")
	must(t, err)
}

// largeBackup returns a backup of n keys with the largest values, which compress to almost
// nothing.
func largeBackup(t *testing.T, n int) []byte {
	t.Helper()
	value, err := keys.EncodeRecord(&record.KV{Value: make([]byte, keys.MaxValueLen), CreateIndex: 1, ModifyIndex: 1})
	must(t, err)
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{Index: 1, Keys: uint64(n)})
	must(t, err)
	for i := range n {
		must(t, w.Write(snapshot.Record{Key: keys.KVKey(fmt.Appendf(nil, "%05d", i)), Value: value, Version: 1}))
	}
	_, err = w.Close()
	must(t, err)
	return file.Bytes()
}
