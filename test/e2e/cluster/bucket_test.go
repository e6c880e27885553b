//go:build e2e

package cluster

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestAClusterReturnsFromTheBucket(t *testing.T) {
	harness.Parallel(t)
	server := s3test.Start()
	t.Cleanup(server.Close)
	const bucket = "s3://" + s3test.Bucket + "/konsul"
	key := filepath.Join(t.TempDir(), "key")
	konsul := func(code int, args ...string) string {
		t.Helper()
		cmd := exec.Command(harness.Binary(t, harness.Plain), args...)
		cmd.Env = server.Env()
		out, _ := cmd.CombinedOutput()
		require.Equal(t, code, cmd.ProcessState.ExitCode(), "%v: %s", args, out)
		return string(out)
	}
	konsul(0, "keygen", key)
	env := map[string]string{
		"KONSUL_BACKUP_DESTINATION":        bucket,
		"KONSUL_BACKUP_INCREMENT_INTERVAL": "1s",
		"KONSUL_ENCRYPTION_KEY_FILE":       key,
	}
	for _, e := range server.Env() {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	env["KONSUL_BACKUP_SERVER_SIDE_ENCRYPTION"] = "AES256"
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut && r.Header.Get("X-Amz-Server-Side-Encryption") != "AES256" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
	saved := func(c *harness.Cluster) {
		t.Helper()
		now := float64(time.Now().Unix())
		testkit.Until(t, "the bucket to have all writes", func() bool {
			return c.Leader().MustMetric("konsul_backup_recovery_point_timestamp_seconds") > now
		})
	}
	idOf := func(n *harness.Node) string {
		t.Helper()
		status, err := n.Status(testkit.Context(t))
		require.NoError(t, err)
		return status.ClusterID
	}

	c := harness.Start(t, harness.Options{Nodes: 3, Env: env})
	load := c.StartWriters("a/", 4, 64)
	saved(c)
	server.Inject(s3test.Hang)
	load.Run(t, 2*time.Second)
	leader := c.Leader()
	leader.Kill9()
	server.Inject(nil)
	server.CloseClientConnections()
	leader.Start()
	lost := idOf(c.Other(leader))
	load.Run(t, time.Second)
	// All nodes stop at once, during writes. They save what the last increment lacks.
	for _, n := range c.Nodes {
		n.Terminate()
	}
	for _, n := range c.Nodes {
		n.WaitExit(t)
	}
	load.Stop()
	require.Equal(t, 1, strings.Count(konsul(0, "backup", "list", bucket), "complete"),
		"the new leader continues the chain")
	require.Contains(t, konsul(1, "backup", "restore", bucket, "--data-dir", t.TempDir()), "--key-file")

	// An empty cluster uses the bucket before the restore.
	c = harness.Start(t, harness.Options{Env: env})
	saved(c)
	restore := []string{"backup", "restore", bucket, "--key-file", key, "--yes", "--http-addr", c.Addresses()}
	require.Contains(t, konsul(1, restore...), "--cluster")
	konsul(0, append(restore, "--cluster", lost)...)
	c.Verify(t, load.Ledger)
	later := c.StartWriters("b/", 4, 64)
	later.Run(t, time.Second)
	later.Stop()
	saved(c)
	lost = idOf(c.Nodes[0])
	c.Nodes[0].Kill9()

	c = harness.New(t, harness.Options{Env: env})
	require.Contains(t, konsul(0, "backup", "restore", bucket, "--cluster", lost, "--key-file", key,
		"--data-dir", c.Nodes[0].DataDir), "found index")
	c.Nodes[0].Start()
	c.WaitReady(testkit.Timeout)
	c.Verify(t, load.Ledger)
	c.Verify(t, later.Ledger)
}

func TestTheOthersSaveTheLastWritesAfterTheBackupNodeHasStopped(t *testing.T) {
	harness.Parallel(t)
	destination := t.TempDir()
	c := harness.New(t, harness.Options{
		Nodes: 3,
		Env:   map[string]string{"KONSUL_BACKUP_DESTINATION": destination, "KONSUL_BACKUP_NODE": "saver"},
	})
	saver := c.Nodes[0]
	saver.SetEnv("KONSUL_RAFT_NODE_ID", "saver")
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	testkit.Until(t, "a backup", func() bool {
		return saver.MustMetric("konsul_backup_recovery_point_timestamp_seconds") > 0
	})
	saver.Stop()
	testkit.Eventually(t, "a write", func() error {
		_, err := c.Nodes[1].Put(testkit.Context(t), "late", []byte("value"), "")
		return err
	})
	c.Nodes[1].Stop()
	c.Nodes[2].Stop()
	out, err := exec.Command(harness.Binary(t, harness.Plain), "backup", "verify", destination).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `\nkeys +1\n`, string(out))
}
