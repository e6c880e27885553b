//go:build e2e

package fault

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A store grows until three disks are full, and the operator follows docs/repair.md#full-disk. The
// data that stays is larger than the free space, so neither a snapshot nor a second copy of the
// engine fits.
func TestAGrowingStoreFillsThreeDisks(t *testing.T) {
	testkit.Long(t)
	c := harness.Start(t, harness.Options{Nodes: 3, DataDir: func(int) string { return newMemoryDir(t, 2400) }})
	first := c.Nodes[0]
	warnedAt := map[*harness.Node]float64{} // the node's index at its first warning
	longest := map[*harness.Node]int64{}    // the most bytes of its history
	written := 0
	for growStore(t, first, intoBlobs(t, first), written) {
		written++
		if written%20 != 0 {
			continue
		}
		for _, n := range c.Nodes {
			h := healthOf(t, n)
			if _, warned := warnedAt[n]; !warned && diskWarning(h) != "" {
				warnedAt[n] = float64(h.Raft.AppliedIndex)
				require.Contains(t, diskWarning(h), "may not fit",
					"the warning must come before a snapshot is postponed")
				must(t, post(t, n, "/admin/compact"))
				require.GreaterOrEqual(t, n.MustMetric("konsul_raft_snapshot_index"), warnedAt[n],
					"a snapshot must still fit")
			}
			// The history has about 90 MiB from 500 values on, because noise omits the later
			// values. Only the writes themselves may shorten it.
			longest[n] = max(longest[n], h.Persistence.History.Bytes, 85<<20)
			spare := 2400<<20 - h.Persistence.DiskUsageBytes - 256<<20
			if written > 600 && spare > 250<<20 {
				require.Greater(t, h.Persistence.History.Bytes, longest[n]*9/10, "%s after %d values", n.Name, written)
			}
		}
	}
	t.Logf("the disks are full after %d MiB: %+v", written/4, healthOf(t, first).Persistence.Disk)
	require.Len(t, warnedAt, 3)
	require.Greater(t, written/4, 800, "a postponed snapshot must not refuse writes")

	deleteKeys(t, first, "cache/")
	require.Contains(t, konsul(t, c, "cluster", "compact"), "a new snapshot does not fit")
	awaitWrites(t, c.Nodes...)
	require.Contains(t, konsul(t, c, "cluster", "status"), "for the next snapshot")

	deleteKeys(t, first, "logs/")
	// An attempt at the refused value may have timed out, and then been applied.
	deleteKeys(t, first, fmt.Sprintf("app/%06d", written))
	require.NotContains(t, konsul(t, c, "cluster", "compact"), "does not fit")
	awaitWrites(t, c.Nodes...)
	for _, n := range c.Nodes {
		testkit.Until(t, "the warning to end", func() bool { return diskWarning(healthOf(t, n)) == "" })
		require.EqualValues(t, (written+3)/4+1, healthOf(t, n).Persistence.NumKeys)
	}
	c.SameDigest()
}

// putFunc writes 256 KiB of random data at a key, or below it.
type putFunc func(key string) error

func intoBlobs(t *testing.T, n *harness.Node) putFunc {
	t.Helper()
	return func(key string) error {
		_, err := n.Put(testkit.Context(t), key, randomValue(), "")
		return err
	}
}

func intoTables(t *testing.T, n *harness.Node) putFunc {
	t.Helper()
	api, err := client.New(client.Config{Addresses: []string{n.Addr}, Timeout: -1, RetryTimeout: -1})
	must(t, err)
	t.Cleanup(api.CloseIdleConnections)
	return func(key string) error {
		_, err := api.BatchSet(testkit.Context(t), smallValues(key))
		return err
	}
}

// growStore writes value number i, and reports false if the node's disk is full. A quarter of the
// values is below app/, a quarter below cache/, and half below logs/.
func growStore(t *testing.T, n *harness.Node, put putFunc, i int) (written bool) {
	t.Helper()
	key := fmt.Sprintf("%s/%06d", []string{"app", "cache", "logs", "logs"}[i%4], i)
	testkit.Eventually(t, "a write or a full disk", func() error {
		err := put(key)
		written = err == nil
		refused := err != nil && strings.Contains(err.Error(), "delete keys")
		if refused && n.MustMetric("konsul_raft_disk_free_bytes") < 350<<20 {
			return nil
		}
		return err // for example, the node waits for a compaction
	})
	return written
}

// Deleting a third of the data frees its space although no snapshot fits. The old snapshot and
// the log since then still rebuild a lost engine.
func TestACompactionNeedsNoSnapshot(t *testing.T) {
	harness.Parallel(t)
	t.Run("blobs", func(t *testing.T) { compactWithoutSnapshot(t, intoBlobs) })
	t.Run("tables", func(t *testing.T) {
		testkit.Long(t)
		compactWithoutSnapshot(t, intoTables)
	})
}

func compactWithoutSnapshot(t *testing.T, into func(*testing.T, *harness.Node) putFunc) {
	t.Helper()
	d, n := startOnSmallDisk(t, 3000)
	put := into(t, n)
	for i := range 1600 {
		require.True(t, growStore(t, n, put, i))
	}
	dropHistory(t, n)
	snapshot := n.MustMetric("konsul_raft_snapshot_index")
	must(t, d.settle())
	ballast, err := d.leave(smallDiskReserve - 10<<20)
	must(t, err)
	testkit.Eventually(t, "a full disk", func() error { return saysDiskFull(n) })

	// Writes resume at 250 MiB. The drop begins a log segment of 32 MiB, so the 100 MiB of cache/
	// alone would leave a margin of less than one memtable.
	deleteKeys(t, n, "cache/")
	deleteKeys(t, n, "app/001")
	out, err := exec.Command(n.Binary(), "cluster", "compact", "--drop-history", "--yes",
		"--http-addr", n.Addr).CombinedOutput()
	require.EqualError(t, err, "exit status 1")
	require.Contains(t, string(out), "the old values are still on its disk")
	must(t, post(t, n, "/admin/compact")) // the unfinished drop does not prevent it
	awaitWrites(t, n)
	require.Equal(t, snapshot, n.MustMetric("konsul_raft_snapshot_index"))
	keys := healthOf(t, n).Persistence.NumKeys

	n.Kill9()
	must(t, sh("rm -r %s %s/engine", ballast, n.DataDir))
	must(t, d.settle())
	n.Start()
	n.WaitReady(testkit.Timeout)
	testkit.Until(t, "all keys", func() bool { return healthOf(t, n).Persistence.NumKeys == keys })
}

// A reader of the whole state keeps the replaced tables, so the steps of a compaction free nothing.
func TestABackupDuringACompactionDoesNotFillTheDisk(t *testing.T) {
	testkit.Long(t)
	d, n := startOnSmallDisk(t, 3000)
	put := intoTables(t, n)
	for i := range 1600 {
		require.True(t, growStore(t, n, put, i))
	}
	dropHistory(t, n)
	must(t, d.settle())
	_, err := d.leave(smallDiskReserve + 60<<20)
	must(t, err)
	tables := healthOf(t, n).Persistence.Disk.SST
	done := make(chan error, 1)
	go func() { done <- post(t, n, "/admin/compact") }()
	// A flush also changes the size, and a compaction that begins after the backup is refused.
	testkit.Until(t, "the compaction to begin", func() bool {
		return healthOf(t, n).Persistence.Disk.SST > tables+12<<20
	})

	download, err := http.Get("http://" + n.Addr + "/snapshot") // it stalls, because it is not read
	must(t, err)
	defer download.Body.Close()
	// A write would pause the compaction during a scan.
	testkit.Until(t, "a full disk", func() bool {
		if len(done) > 0 {
			t.Fatalf("the compaction has ended before the disk was full: %v", <-done)
		}
		return n.MustMetric("konsul_raft_disk_free_bytes") < 160<<20
	})
	harness.Hold(t.Context(), 5*time.Second)
	require.Greater(t, n.MustMetric("konsul_raft_disk_free_bytes"), float64(64<<20))
	must(t, download.Body.Close())
	must(t, <-done)
}

// Writes on both sides of a range of keys make Badger rewrite the whole range in one step. Here the
// range is larger than the free space, so such a step would never end.
func TestWritesAroundALargeRangeDoNotFillTheDisk(t *testing.T) {
	testkit.Long(t)
	d, n := startOnSmallDisk(t, 5000)
	put := intoTables(t, n)
	for i := range 3000 {
		must(t, put(fmt.Sprint("m/", i)))
	}
	dropHistory(t, n)
	must(t, d.settle())
	_, err := d.leave(smallDiskReserve + 520<<20)
	must(t, err)
	for i := range 700 {
		key := fmt.Sprintf("%c/%04d", "az"[i%2], []int{9999 - i, i}[i%2]) // away from the range
		testkit.Eventually(t, "a write", func() error { return put(key) })
	}
	must(t, post(t, n, "/admin/compact"))
	awaitWrites(t, n)
}

// A snapshot that takes most of the free space does not shorten the history, and one that cannot
// fit does not start. XFS would reserve 256 MiB for a growing file of 150 MiB.
func TestASnapshotCostsNoHistory(t *testing.T) {
	harness.Parallel(t)
	d, n := startOnSmallDisk(t, 2400)
	for i := range 400 {
		putRandom(t, n, fmt.Sprint("old/", i))
	}
	dropHistory(t, n)
	for i := range 200 {
		putRandom(t, n, fmt.Sprint("new/", i))
	}
	must(t, post(t, n, "/admin/compact"))
	oldest := healthOf(t, n).Persistence.History.OldestIndex
	leave := func(spare int64) {
		must(t, d.settle())
		_, err := d.leave(smallDiskReserve + spare)
		must(t, err)
	}
	awaitOneSnapshot := func() {
		testkit.Until(t, "the removal of the older snapshot", func() bool {
			return healthOf(t, n).Persistence.Disk.Snapshots < 200<<20
		})
		// After its first minute the node scrubs that snapshot. Its space returns at the close.
		testkit.Until(t, "the node to close it", func() bool { return !hasRemovedSnapshotOpen(n) })
	}

	// The node has kept an older snapshot while its disk was ample. It must remove that one first,
	// or the freed space would hide what the next snapshot takes.
	leave(225 << 20)
	putRandom(t, n, "first")
	must(t, post(t, n, "/cluster/snapshot"))
	awaitOneSnapshot()

	leave(225 << 20)
	putRandom(t, n, "before")
	done := make(chan error, 1)
	go func() { done <- post(t, n, "/cluster/snapshot") }()
	for len(done) == 0 {
		history := healthOf(t, n).Persistence.History
		require.Greater(t, history.LimitBytes, int64(80<<20), "the snapshot lowers the limit of the history")
	}
	must(t, <-done)
	awaitOneSnapshot()

	leave(75 << 20)
	putRandom(t, n, "between")
	started := strings.Count(n.Log(1<<20), "starting snapshot")
	require.ErrorContains(t, post(t, n, "/cluster/snapshot"), "does not fit")
	testkit.Until(t, "a line in the log", func() bool {
		return strings.Contains(n.Log(1<<20), "snapshots are postponed")
	})
	require.Equal(t, started, strings.Count(n.Log(1<<20), "starting snapshot"), "the snapshot has started")
	putRandom(t, n, "after")
	h := healthOf(t, n)
	require.Equal(t, oldest, h.Persistence.History.OldestIndex)
	require.Contains(t, diskWarning(h), "the Raft log grows")
	require.Less(t, n.MustMetric("konsul_raft_disk_free_bytes"), n.MustMetric("konsul_raft_disk_wanted_bytes"))
}

// The snapshot fits only with a part of the minimum free space, which it frees again.
func TestASnapshotBorrowsTheSpaceThatItFrees(t *testing.T) {
	harness.Parallel(t)
	n := harness.Start(t, harness.Options{DataDir: func(int) string { return newMemoryDir(t, 1024) }}).Nodes[0]
	for i := range 4 * 60 {
		putRandom(t, n, fmt.Sprint("app/", i))
	}
	dropHistory(t, n) // afterwards the node has no other space to free
	_, err := (&disk{mount: filepath.Dir(n.DataDir)}).leave((256 + 82) << 20)
	must(t, err)

	index := putRandom(t, n, "before")
	done := make(chan error, 1)
	go func() { done <- post(t, n, "/cluster/snapshot") }()
	testkit.Until(t, "the space to return", func() bool {
		_, err := n.Put(testkit.Context(t), "color", []byte("blue"), "")
		must(t, err)
		return len(done) > 0 && n.MustMetric("konsul_raft_disk_free_bytes") > 256<<20
	})
	must(t, <-done)
	require.GreaterOrEqual(t, n.MustMetric("konsul_raft_snapshot_index"), float64(index))
	require.NotContains(t, n.Log(1<<20), "accepts no new data")
}

func hasRemovedSnapshotOpen(n *harness.Node) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.PID())) // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		target, _ := os.Readlink(file) // it may be closed meanwhile
		return strings.HasSuffix(target, "state.bin (deleted)")
	})
}

// The new state would fit on the smallest disk, but not together with the upload.
func TestARestoreThatCannotFitDoesNotStart(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 3, DataDir: func(int) string { return newMemoryDir(t, 1024) }})
	small, other := c.Nodes[0], c.Nodes[1]
	for i := range 80 {
		require.True(t, growStore(t, other, intoBlobs(t, other), i))
	}
	konsul(t, c, "cluster", "compact")
	backup, err := other.Get(testkit.Context(t), "/snapshot")
	must(t, err)
	_, err = (&disk{mount: filepath.Dir(small.DataDir)}).leave((256 + 45) << 20)
	must(t, err)
	before := other.MustMetric("konsul_raft_log_last_index")
	response, err := other.Do(testkit.Context(t), "PUT", "/snapshot", backup.Body)
	must(t, err)
	require.ErrorContains(t, response.Want(200), "the restore needs")
	require.ErrorContains(t, response.Want(200), small.DataDir)
	require.Less(t, other.MustMetric("konsul_raft_log_last_index"), before+10, "the log has some of the 40 pieces")
	awaitWrites(t, c.Nodes...)
}

// XFS reserves space behind a file that grows beyond its allocation.
func TestTheLogTakesLittleMoreThanItsEntries(t *testing.T) {
	harness.Parallel(t)
	_, n := startOnSmallDisk(t, 1500)
	for range 140 { // a little more than one segment of 32 MiB
		putRandom(t, n, "a")
	}
	require.Less(t, healthOf(t, n).Persistence.Disk.Raft, int64(70<<20))
}

func TestAReadOnlyDirectoryIsNamed(t *testing.T) {
	harness.Parallel(t)
	n := harness.Start(t, harness.Options{}).Nodes[0]
	putRandom(t, n, "a")
	dir := filepath.Join(n.DataDir, "snapshots")
	must(t, sh("mount -o bind,ro %[1]s %[1]s", dir))
	defer func() { must(t, sh("umount -l %s", dir)) }()
	for _, route := range []string{"/admin/compact", "/cluster/snapshot"} {
		err := post(t, n, route)
		require.ErrorContains(t, err, dir)
		require.ErrorContains(t, err, "mount it writable")
	}
	require.Contains(t, healthOf(t, n).Reason, "read-only")
	must(t, sh("mount -o remount,bind,rw %s", dir))
	must(t, post(t, n, "/admin/compact"))
	require.NotContains(t, healthOf(t, n).Reason, "read-only")
}

// BenchmarkALargeStore measures the disk space of docs/sizing.md. Three nodes with 1 GiB of
// memory each get 2 GiB of random values, overwrite half of them, and restore their backup.
func BenchmarkALargeStore(b *testing.B) {
	values := testkit.Size(1024, 8192)
	c := harness.Start(b, harness.Options{
		Nodes:   3,
		DataDir: func(int) string { return filepath.Join(newDisk(b, "xfs", 1024+values*7/4).mount, "data") },
		Prefix:  func(i int) []string { return limitMemory(b, fmt.Sprint("konsul-large-", i), 1<<30) },
	})
	measure := func(name string, work func()) {
		begin := time.Now()
		peaks := peakDiskUse(c, work)
		b.Logf("%s: %v, peak disk use of each node %v MiB, then %+v",
			name, time.Since(begin).Round(time.Second), peaks, healthOf(b, c.Nodes[0]).Persistence.Disk)
		b.ReportMetric(float64(slices.Max(peaks)), name+"-MiB")
	}
	measure("writes", func() {
		for i := range values * 3 / 2 {
			_, err := harness.AcrossElections(func(ctx context.Context) (harness.Written, error) {
				return c.Nodes[0].Put(ctx, fmt.Sprint("app/", i%values), randomValue(), "")
			})
			must(b, err)
		}
	})
	measure("compaction", func() { konsul(b, c, "cluster", "compact") })
	file := filepath.Join(b.TempDir(), "backup.snap")
	konsul(b, c, "backup", "save", file)
	konsul(b, c, "kv", "delete", "app/0")
	measure("restore", func() { konsul(b, c, "backup", "restore", file, "--yes") })
	awaitWrites(b, c.Nodes...)
	for _, n := range c.Nodes {
		testkit.Until(b, "all keys", func() bool { return healthOf(b, n).Persistence.NumKeys == uint64(values+1) })
	}
	c.SameDigest()
}

// peakDiskUse returns the most space, in MiB, that each node's file system uses during work.
func peakDiskUse(c *harness.Cluster, work func()) []int64 {
	peaks := make([]int64, len(c.Nodes))
	var sampler sync.WaitGroup
	defer sampler.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	sampler.Go(func() {
		for ctx.Err() == nil {
			for i, n := range c.Nodes {
				total, free, _, _ := filesys.Space(n.DataDir)
				peaks[i] = max(peaks[i], (total-free)>>20)
			}
			harness.Hold(ctx, 50*time.Millisecond)
		}
	})
	work()
	return peaks
}

// newMemoryDir returns a data directory on a tmpfs, which uses no space for itself.
func newMemoryDir(t *testing.T, megabytes int) string {
	t.Helper()
	dir := t.TempDir()
	must(t, sh("mount -t tmpfs -o size=%dM tmpfs %s", megabytes, dir))
	t.Cleanup(func() { must(t, sh("umount -l %s", dir)) })
	return filepath.Join(dir, "data")
}

// konsul runs a command that must succeed, and returns its output.
func konsul(t testing.TB, c *harness.Cluster, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, c.Nodes[0].Binary(),
		append(args, "--http-addr", c.Nodes[0].Addr)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// deleteKeys follows docs/repair.md#full-disk, and repeats a deletion that must wait for a
// compaction.
func deleteKeys(t *testing.T, n *harness.Node, prefix string) {
	t.Helper()
	testkit.Eventually(t, "the deletion of "+prefix, func() error {
		out, err := exec.Command(n.Binary(), "kv", "delete", "--prefix", prefix, "--http-addr", n.Addr).CombinedOutput()
		if err != nil {
			require.Regexp(t, "the end of a compaction|outcome unknown", string(out))
		}
		return err
	})
}

func post(t testing.TB, n *harness.Node, route string) error {
	t.Helper()
	response, err := n.Do(testkit.Context(t), "POST", route, nil)
	if err != nil {
		return err
	}
	return response.Want(200)
}

func dropHistory(t *testing.T, n *harness.Node) {
	t.Helper()
	response, err := n.Post(testkit.Context(t), "/admin/compact", wire.CompactRequest{DropHistory: true})
	must(t, err)
	must(t, response.Want(200))
}

func healthOf(t testing.TB, n *harness.Node) (h wire.Health) {
	t.Helper()
	response, err := n.Get(testkit.Context(t), "/health")
	must(t, err)
	must(t, response.JSON(&h))
	return h
}

func diskWarning(h wire.Health) string {
	for _, warning := range h.Warnings {
		if strings.HasPrefix(warning, "the disk has") {
			return warning
		}
	}
	return ""
}

// awaitWrites waits until each node accepts a write of the key color.
func awaitWrites(t testing.TB, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.Eventually(t, n.Name+" to accept writes", func() error {
			_, err := n.Put(testkit.Context(t), "color", []byte("blue"), "")
			return err
		})
	}
}
