//go:build e2e

package cluster

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// On nodes with 1 GiB, a value of 500 KB is written ten times a second. No write is refused,
// increments continue, and an earlier deletion of other keys can still be undone.
func BenchmarkABusyKeyHarmsNoOtherKey(b *testing.B) {
	const size, every = 500_000, 100 * time.Millisecond
	duration := testkit.Size(time.Minute, 5*time.Minute)
	writes := int(duration / every)

	server := s3test.Start()
	b.Cleanup(server.Close)
	const bucket = "s3://" + s3test.Bucket + "/konsul"
	env := settings("KONSUL_BACKUP_DESTINATION", bucket)
	for _, e := range server.Env() {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	little := func(int) []string { return []string{"prlimit", fmt.Sprintf("--data=%d", 1<<30)} }
	c := harness.Start(b, harness.Options{Nodes: 3, Env: env, Prefix: little})
	leader := c.Leader()
	request := func(n *harness.Node, method, target string) *harness.Response {
		b.Helper()
		response, err := n.Do(testkit.Context(b), method, target, nil)
		require.NoError(b, err)
		require.NoError(b, response.Want(http.StatusOK), "%s %s on %s", method, target, n.Name)
		return response
	}
	var health wire.Health
	require.NoError(b, request(leader, http.MethodGet, "/health").JSON(&health))
	// A change has both values, and the keys get seven eighths of the limit.
	require.Greater(b, health.Persistence.History.LimitBytes, int64(writes)*size*5/2,
		"the disk is too small for this test")
	backupAge := func() time.Duration {
		return time.Since(time.Unix(int64(leader.MustMetric("konsul_backup_recovery_point_timestamp_seconds")), 0))
	}
	testkit.Until(b, "the first backup", func() bool { return backupAge() < time.Minute })

	before := mustPut(b, leader, "shop/price", "10")
	request(leader, http.MethodDelete, "/kv?prefix=shop/")

	value, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	var memory int64
	var oldestBackup, slowest time.Duration
	begin := time.Now()
	for i := range writes {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * every)))
		_, _ = random.Read(value)
		sent := time.Now()
		_, err := c.Nodes[i%len(c.Nodes)].Put(testkit.Context(b), "state", value, "")
		require.NoError(b, err, "write %d", i)
		slowest = max(slowest, time.Since(sent))
		for _, n := range c.Nodes {
			memory = max(memory, n.Memory())
		}
		if i%10 == 0 {
			oldestBackup = max(oldestBackup, backupAge())
		}
	}
	took := time.Since(begin)
	b.Logf("%d writes in %v, the slowest in %v; peak memory %d MiB; recovery point at most %v old; "+
		"the leader's CPU %v, disk %s",
		writes, took, slowest, memory>>20, oldestBackup, leader.CPU(), diskParts(leader))
	testkit.AtMost(b, "time for all writes", took, duration*11/10)
	testkit.AtMost(b, "age of the recovery point", oldestBackup, 30*time.Second)

	for _, n := range c.Nodes {
		request(n, http.MethodGet, fmt.Sprint("/kv/shop/price?at=", before))
	}
	request(leader, http.MethodPost, fmt.Sprint("/rollback?prefix=shop/&to=", before))
	price, err := leader.Read(testkit.Context(b), "shop/price", "")
	require.NoError(b, err)
	require.Equal(b, "10", string(price.Bytes()))

	list := exec.Command(harness.Binary(b, harness.Plain), "backup", "list", bucket)
	list.Env = server.Env()
	out, err := list.CombinedOutput()
	require.NoError(b, err, "%s", out)
	require.Equal(b, 1, strings.Count(string(out), "complete"), "only the first backup is a full one:\n%s", out)
}
