//go:build e2e

package fault

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// BenchmarkTenGigabytes runs a node with 1 GiB of memory, which includes its page cache, through
// the life of a store of 10 GB. The values have 1 KiB and compress well. It needs 40 GB of disk.
func BenchmarkTenGigabytes(b *testing.B) {
	keys := testkit.Size(200_000, 10_000_000)
	_, free, _, err := filesys.Space(b.TempDir())
	must(b, err)
	if free < 4000*int64(keys) {
		b.Skipf("NOT TESTED: the temporary directory has only %d MB free", free/1e6)
	}
	c := harness.Start(b, harness.Options{
		Prefix: func(i int) []string { return limitMemory(b, fmt.Sprint("konsul-ten-", i), 1<<30) },
	})
	n := c.Nodes[0]
	api, err := client.New(client.Config{Addresses: []string{n.Addr}})
	must(b, err)
	defer api.CloseIdleConnections()
	step := func(name string, work func()) {
		begin := time.Now()
		disk, memory := peakUse(b, c.Nodes, work)
		b.Logf("%s: %v, peaks of a node: %d MB of disk, %d MB of anonymous memory",
			name, time.Since(begin).Round(100*time.Millisecond), disk/1e6, memory/1e6)
	}
	getSome := func(api *client.Client, from int) {
		for range 10_000 {
			entry, err := api.Get(b.Context(), largeStoreKey(from+mathrand.IntN(keys-from), keys))
			must(b, err)
			require.Len(b, entry.Value, 1<<10)
		}
	}
	// The Go client and the commands have their default timeouts.
	step("loading", func() { loadLargeStore(b, api, keys) })
	step("10,000 gets", func() { getSome(api, 0) })
	n.Restart()
	step("a restart after a kill", func() { n.WaitReady(testkit.Timeout) })
	step("a digest", func() {
		digest, err := api.Cluster().Digest(b.Context(), 0)
		must(b, err)
		require.Greater(b, digest.Records, uint64(keys))
	})
	step("a snapshot", func() { konsul(b, c, "cluster", "snapshot") })
	backup := filepath.Join(b.TempDir(), "backup.snap")
	step("a backup", func() { konsul(b, c, "backup", "save", backup) })

	begin := time.Now()
	writers := c.StartClients("writers/", 4, 256, 10*time.Millisecond)
	member := c.AddNode()
	member.Start()
	step("a new member", func() { member.WaitReady(time.Hour) })
	step("deleting half, until the history has it", func() {
		b.Log(konsul(b, c, "kv", "delete", "--prefix", "first/", "--yes"))
		deleted := n.MustMetric("konsul_raft_applied_index")
		for _, n := range c.Nodes {
			must(b, testkit.Poll(time.Hour, func() error {
				if n.MustMetric("konsul_persistence_durable_index") < deleted {
					return fmt.Errorf("%s has no checkpoint after the deletion", n.Name)
				}
				return nil
			}))
			require.Less(b, healthOf(b, n).Persistence.NumKeys, uint64(keys*3/4))
		}
	})
	end := time.Now()
	writers.Stop()
	require.Empty(b, c.CheckWrites(writers.Ledger))
	b.Logf("%d writes were acknowledged meanwhile, with a longest pause of %v",
		writers.Acked(), writers.LongestPause(begin, end).Round(time.Millisecond))

	second, err := api.Cluster().Node(member.Addr)
	must(b, err)
	step("10,000 gets at the new member", func() { getSome(second, keys/2) })
	step("both digests", func() { requireSameDigest(b, api, second) })
	for _, n := range c.Nodes {
		require.NotContains(b, n.Log(64<<20), "[ERROR]")
	}
}

func requireSameDigest(b *testing.B, first, second *client.Client) {
	b.Helper()
	status, err := first.Cluster().Status(b.Context())
	must(b, err)
	var digests [2]client.Digest
	var both errgroup.Group
	for i, node := range []*client.Client{first, second} {
		both.Go(func() (err error) {
			digests[i], err = node.Cluster().Digest(b.Context(), status.AppliedIndex)
			return err
		})
	}
	must(b, both.Wait())
	require.Equal(b, digests[0], digests[1])
}

// largeStoreKey returns key number i. Half of the keys have the prefix first/.
func largeStoreKey(i, keys int) string {
	if i < keys/2 {
		return fmt.Sprintf("first/%010d", i)
	}
	return fmt.Sprintf("second/%010d", i)
}

func loadLargeStore(b *testing.B, api *client.Client, keys int) {
	b.Helper()
	const batch = 500
	var writers errgroup.Group
	writers.SetLimit(4)
	for from := 0; from < keys; from += batch {
		writers.Go(func() error {
			items := map[string][]byte{}
			for i := from; i < from+batch; i++ {
				value := make([]byte, 1<<10)
				rand.Read(value[:64])
				items[largeStoreKey(i, keys)] = value
			}
			_, err := api.BatchSet(b.Context(), items)
			return err
		})
	}
	must(b, writers.Wait())
}

// peakUse returns the most bytes of disk and of anonymous memory that a node uses during work.
// Another goroutine reads the nodes' process ids meanwhile, so work must not start a node.
func peakUse(b *testing.B, nodes []*harness.Node, work func()) (disk, memory int64) {
	b.Helper()
	sample := func() {
		for _, n := range nodes {
			used, _ := harness.ProcessMemory(n.PID()) // work fails if the node has exited
			memory = max(memory, used)
			disk = max(disk, filesys.Usage(n.DataDir))
		}
	}
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var sampler errgroup.Group
	sampler.Go(func() error {
		for ; ctx.Err() == nil; harness.Hold(ctx, time.Second) {
			sample()
		}
		return nil
	})
	work()
	stop()
	must(b, sampler.Wait())
	sample() // work can be shorter than the interval
	return disk, memory
}

// The leader sends its snapshot once to a follower whose disk is too small, and again as soon as
// the disk has space.
func TestAFollowerWithAFullDiskGetsOneSnapshot(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{
		Nodes:   3,
		Env:     map[string]string{"KONSUL_RAFT_TRAILING_LOGS": "2"},
		DataDir: func(int) string { return newMemoryDir(t, 1024) },
	})
	small := c.Other()
	small.Kill9()
	leader := c.Leader()
	const values = 200 // 50 MiB
	for i := range values {
		putRandom(t, leader, fmt.Sprint("app/", i))
	}
	for _, n := range c.Nodes {
		if n != small {
			must(t, post(t, n, "/admin/compact"))
		}
	}
	// The snapshot and its engine need over 100 MiB above the reserve.
	ballast, err := (&disk{mount: filepath.Dir(small.DataDir)}).leave(190 << 20)
	must(t, err)
	small.Start()
	refusals := func() int { return strings.Count(small.Log(1<<20), "the leader's snapshot cannot be used") }
	testkit.Until(t, "the refusal of the snapshot", func() bool { return refusals() > 0 })
	attempts := func() (n int) {
		for _, node := range c.Nodes {
			n += strings.Count(node.Log(1<<20), "opening snapshot")
		}
		return n
	}
	before := attempts()
	harness.Hold(t.Context(), 5*time.Second)
	require.LessOrEqual(t, attempts(), before+1, "only a new leader or a new snapshot is a reason for another one")

	must(t, os.Remove(ballast))
	c.SameDigest()
}
