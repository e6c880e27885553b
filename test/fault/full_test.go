//go:build e2e

package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The disk of one node, the leader or a follower, runs completely full. The node reports
// disk_full and the cluster continues to work. When there is space again, the same process has
// the same state and the same past as the others.
func TestDiskFullOnOneNode(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range testkit.Size([]string{"xfs"}, []string{"xfs", "ext4"}) {
		t.Run(kind, func(t *testing.T) { fullDiskScenario(t, kind) })
	}
}

func BenchmarkDiskFullOnOneNode(b *testing.B) {
	for _, kind := range testkit.Size([]string{"xfs"}, []string{"xfs", "ext4"}) {
		b.Run(kind, func(b *testing.B) { fullDiskScenario(b, kind) })
	}
}

// longHistory returns the settings with which a small disk keeps the history of a whole load. With
// the default share, the node would remove the oldest changes before the test compares them.
func longHistory() map[string]string { return map[string]string{"KONSUL_HISTORY_SHARE": "50"} }

func fullDiskScenario(t testing.TB, kind string) {
	if kind == "ext4" {
		// A node does not count the blocks that are reserved for root. The default of 5 % would
		// give it an early warning on a large disk.
		kind += " -m 1"
	}
	// The disk must have room again after each round, or the node shortens its history. A fast
	// machine writes 400 MiB in three rounds, and a node needs seven times its data. The disk has
	// twice that.
	small := newDisk(t, kind, testkit.Size(1500, 6000))
	c := harness.Start(t, harness.Options{Nodes: 3, Env: longHistory(), DataDir: func(i int) string {
		if i == 0 {
			return filepath.Join(small.mount, "data")
		}
		return filepath.Join(t.TempDir(), "data")
	}})
	for round := range testkit.Size(1, 3) {
		makeLeader(t, c, c.Nodes[0])
		full(t, c, small, fmt.Sprintf("leader%d", round))
		makeLeader(t, c, c.Nodes[1])
		full(t, c, small, fmt.Sprintf("follower%d", round))
	}
	c.Nodes[0].Restart()
	c.WaitReady(testkit.Timeout)
	c.SameDigest()
}

// A disk with free space but without inodes for new files is also full.
func TestOutOfInodesOnOneNode(t *testing.T) {
	harness.Parallel(t)
	small := newDisk(t, "ext4 -N 2000", 1500)
	c := harness.Start(t, harness.Options{Nodes: 3, Env: longHistory(), DataDir: func(i int) string {
		if i == 0 {
			return filepath.Join(small.mount, "data")
		}
		return filepath.Join(t.TempDir(), "data")
	}})
	victim := c.Nodes[0]
	load := c.StartBatchingWriters("inodes", 8, 1024)
	load.Run(t, time.Second)
	dir := filepath.Join(small.mount, "files")
	must(t, os.Mkdir(dir, 0o700))
	var fs syscall.Statfs_t
	must(t, syscall.Statfs(dir, &fs))
	for i := 0; fs.Ffree > 16; i++ { // Raft ends the process if it cannot store its term, so a few inodes must be left
		must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600))
		must(t, syscall.Statfs(dir, &fs))
	}
	testkit.Eventually(t, "the full node to say disk_full", func() error { return saysDiskFull(victim) })
	require.ErrorContains(t, post(t, victim, "/admin/compact"), "free inodes")
	// A full leader steps down, and its reason is "no leader" until it knows the next one.
	testkit.Until(t, "the health of the full node to name the inodes", func() bool {
		return strings.Contains(healthOf(t, victim).Reason, "free inodes")
	})
	harness.Hold(t.Context(), testkit.Size(3*time.Second, 10*time.Second))
	must(t, os.RemoveAll(dir))
	testkit.Eventually(t, "the node to take writes again", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, err := victim.Put(ctx, "full/again", []byte("x"), "")
		return err
	})
	victim.WaitReady(testkit.Timeout)
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
	c.VerifyPast(t, load.Ledger)
	c.SameDigest()
}

// The disks of all nodes run full of keys. Deletions still work and make room for writes,
// without an operator and without a restart.
func TestDeletionsMakeRoom(t *testing.T) {
	testkit.Long(t)
	c := harness.Start(t, harness.Options{
		Nodes: 3, DataDir: func(int) string { return filepath.Join(newDisk(t, "ext4", 400).mount, "data") },
		Env: map[string]string{"KONSUL_MIN_FREE_SPACE": "160MiB"},
	})
	value := make([]byte, 400<<10)
	_, err := rand.Read(value)
	must(t, err)
	put := func(n *harness.Node, key string) error {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		defer cancel()
		_, err := n.Put(ctx, key, value, "")
		return err
	}
	if err := testkit.Poll(3*time.Minute, func() error {
		for i := range 50 { // the disks do not run full at the same moment: some nodes refuse, others go on
			_ = put(c.Nodes[i%3], fmt.Sprintf("fill/%d", time.Now().UnixNano()))
		}
		for _, n := range c.Nodes {
			if err := saysDiskFull(n); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		t.Fatalf("waiting for the disks to be full: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	a, err := c.Nodes[1].Do(ctx, "DELETE", "/kv?prefix=fill/", nil)
	must(t, err)
	must(t, a.Want(200))
	for _, n := range c.Nodes {
		testkit.Eventually(t, n.Name+" to take writes again", func() error { return put(n, "again") })
	}
	c.WaitReady(testkit.Timeout)
	c.SameDigest()
}

// Another program takes most of the free space. The node removes the oldest changes of a busy key
// before it has to refuse a write. It keeps the newest, and the quiet ones.
func TestTheHistoryShrinksForWrites(t *testing.T) {
	harness.Parallel(t)
	d, n := startOnSmallDisk(t, 1000)
	past := newPast(t, n)
	past.writeQuiet()
	first := putRandom(t, n, "busy")
	for range 200 {
		putRandom(t, n, "busy")
	}
	require.NoError(t, firstEvent(t, n, first))
	before := historySize(t, n)
	require.Greater(t, before, int64(45<<20))

	// The engine may still flush memtables, and free enough space for the history. So the other
	// program takes that space, too.
	testkit.Until(t, "a shorter history", func() bool {
		_, err := d.leave(smallDiskReserve + before/2)
		must(t, err)
		return historySize(t, n) < before*3/4
	})
	last := putRandom(t, n, "busy")
	n.Restart() // so that no change comes from memory
	n.WaitReady(testkit.Timeout)
	require.ErrorContains(t, firstEvent(t, n, first), "compacted")
	require.NoError(t, firstEvent(t, n, last-3))
	require.Empty(t, past.undoQuiet(), "quiet changes have lost their undo")
}

// The old values of a deleted prefix need more than the free space. The node keeps only a part of
// them, and refuses no write. The earlier changes keep their undo.
func TestALargeDeletionDoesNotFillTheDisk(t *testing.T) {
	harness.Parallel(t)
	// On a slow machine, these puts also cause several snapshots. The disk is filled afterwards.
	d, n := startOnSmallDisk(t, 2400)
	for i := range 600 {
		putRandom(t, n, fmt.Sprint("large/", i))
	}
	// Otherwise the node could make room by removing older changes or its log.
	dropHistory(t, n)
	past := newPast(t, n)
	past.writeQuiet()
	before := putRandom(t, n, "other")
	const spare = 80 << 20
	must(t, d.settle())
	ballast, err := d.leave(smallDiskReserve + spare)
	must(t, err)

	response, err := n.Do(testkit.Context(t), "DELETE", "/kv?prefix=large/", nil)
	must(t, err)
	must(t, response.Want(200))
	recorded := make(chan error, 1)
	go func() {
		_, err := n.Get(t.Context(), "/changes?limit=1") // it waits for the history
		recorded <- err
	}()
	for done := false; !done; {
		done = len(recorded) > 0
		_, err := n.Put(testkit.Context(t), "other", nil, "")
		must(t, err)
		require.Less(t, historySize(t, n), int64(spare), "the history takes all free space")
	}
	must(t, <-recorded)
	require.ErrorContains(t, firstEvent(t, n, before), "compacted", "a watch must not get a part of the deletion")

	must(t, os.Remove(ballast))
	past.leaveOnlyFiles()
	require.ErrorIs(t, past.undo(response.Index()), client.ErrCompacted, "an undo must not restore a part of the keys")
	past.checkReads()
	require.Empty(t, past.undoQuiet(), "the deletion has taken earlier changes with it")
}

// smallDiskReserve is min_free_space of startOnSmallDisk, in bytes.
const smallDiskReserve = 200 << 20

// startOnSmallDisk starts a single node whose history is only bounded by the free space.
func startOnSmallDisk(t *testing.T, megabytes int) (*disk, *harness.Node) {
	t.Helper()
	d := newDisk(t, "xfs", megabytes)
	c := harness.Start(t, harness.Options{
		Nodes: 1, DataDir: func(int) string { return filepath.Join(d.mount, "data") },
		Env: map[string]string{
			"KONSUL_MIN_FREE_SPACE": fmt.Sprint(smallDiskReserve>>20, "MiB"),
			"KONSUL_HISTORY_SHARE":  "50",
		},
	})
	return d, c.Nodes[0]
}

func putRandom(t *testing.T, n *harness.Node, key string) (index uint64) {
	t.Helper()
	written, err := n.Put(testkit.Context(t), key, randomValue(), "")
	must(t, err)
	return written.ModifyIndex
}

func historySize(t *testing.T, n *harness.Node) int64 {
	t.Helper()
	return harness.DiskUse(t, filepath.Join(n.DataDir, "engine", "history"))
}

// firstEvent returns an error unless a node sends the first change after an index.
func firstEvent(t *testing.T, n *harness.Node, after uint64) error {
	t.Helper()
	s, err := n.Watch(testkit.Context(t), fmt.Sprint("prefix=&from=", after), 0)
	if err != nil {
		return err
	}
	defer s.Close()
	e, err := s.Next()
	if e.Type == "error" {
		return errors.New(e.Data)
	}
	return err
}

func makeLeader(t testing.TB, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	testkit.Eventually(t, n.Name+" to lead", func() error {
		leader, err := c.TryLeader()
		if err == nil && leader == n {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		a, err := c.Nodes[2].Post(ctx, "/cluster/transfer", map[string]string{"to": n.ID()})
		if err == nil {
			err = a.Want(200)
		}
		return errors.Join(errors.New("not yet"), err)
	})
}

// full fills the small disk of node 1 under load, checks the cluster, and frees the space.
func full(t testing.TB, c *harness.Cluster, small *disk, name string) {
	t.Helper()
	victim, pid := c.Nodes[0], c.Nodes[0].PID()
	load := c.StartBatchingWriters("full/"+name, 8, 1024)
	blobs := c.StartWriters("blobs/"+name, 1, blobSize)
	stopCollections := startCollections(t, c)
	load.Run(t, time.Second)
	filled := time.Now()
	// On a busy machine the node may notice a fast fill too late and end with SIGBUS
	// (docs/repair.md#full-disk). So only the benchmark fills without a pause.
	if !testkit.Measuring() {
		testkit.Until(t, "the node to notice the lack of space and finish its writes", func() bool {
			// The node frees space itself, such as that of an aborted snapshot, and then continues.
			// So each attempt takes that space too.
			_, err := small.leave(80 << 20)
			must(t, err)
			return saysDiskFull(victim) == nil && hasFinishedWrites(t.Context(), victim)
		})
	}
	ballast, err := small.fill()
	must(t, err)
	testkit.Eventually(t, "the full node to say disk_full", func() error { return saysDiskFull(victim) })
	testkit.Eventually(t, "the full node to be degraded", func() error { return degraded(victim) })
	harness.Hold(t.Context(), testkit.Size(3*time.Second, 10*time.Second))
	load.WaitWrite(t, time.Now())
	testkit.AtMost(t, name+": time without an acknowledged write", load.LongestPause(filled, time.Now()), 5*time.Second)
	must(t, os.Remove(ballast))
	freed := time.Now()
	testkit.Eventually(t, "the node to take writes again", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, err := victim.Put(ctx, "full/again", []byte(name), "")
		return err
	})
	testkit.AtMost(t, name+": time until the node takes writes again", time.Since(freed), 30*time.Second)
	victim.WaitReady(testkit.Timeout)
	load.Stop()
	blobs.Stop()
	stopCollections()
	for _, l := range []*harness.Ledger{load.Ledger, blobs.Ledger} {
		l.NoWrongErrors(t)
		c.Verify(t, l)
		c.VerifyPast(t, l)
	}
	if victim.PID() != pid || !victim.Running() {
		t.Errorf("%s: the process did not survive the full disk", name)
	}
}

// hasFinishedWrites reports whether a node has stopped applying entries, and no full memtable waits
// for its flush.
func hasFinishedWrites(ctx context.Context, n *harness.Node) bool {
	applied := n.MustMetric("konsul_raft_applied_index")
	harness.Hold(ctx, 300*time.Millisecond)
	if n.MustMetric("konsul_raft_applied_index") != applied {
		return false
	}
	logs, _ := filepath.Glob(filepath.Join(n.DataDir, "engine/*/*.mem")) // the pattern is valid
	inUse := 0
	for _, path := range logs {
		info, err := os.Stat(path)
		if err == nil && info.Size() > 0 {
			inUse++
		}
	}
	return inUse == 1
}

func saysDiskFull(n *harness.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err := n.Put(ctx, "full/probe", []byte("x"), "")
	if e := (*harness.APIError)(nil); errors.As(err, &e) && e.Status == 503 && e.Code == "disk_full" {
		return nil
	}
	return fmt.Errorf("a write to it: %s", fmt.Sprint(err))
}

func degraded(n *harness.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	a, err := n.Get(ctx, "/health")
	if err != nil {
		return err
	}
	var h struct{ Status string }
	if err := a.JSON(&h); err != nil {
		return err
	}
	if h.Status != "degraded" && h.Status != "unhealthy" {
		return fmt.Errorf("health is %q", h.Status)
	}
	return nil
}
