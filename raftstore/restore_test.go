package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func restore(t *testing.T, n *raftstoretest.Node, files ...raftstoretest.Saved) uint64 {
	t.Helper()
	src, err := raftstoretest.Chain(t, files...).Source(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx := testkit.Context(t)
	index, err := n.Store.Restore(ctx, src, raftstore.RestoreOptions{By: acl.Unrestricted("test")})
	if err != nil {
		t.Fatalf("restoring through %s: %v", n.ID, err)
	}
	return index
}

// A chain of increments with deletions, restored into the running cluster it is of.
func TestRestoreIntoTheSameCluster(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		raftstoretest.Churn(t, c, 1, 100)
		full := raftstoretest.Save(t, c.Nodes[0], 0)
		var incs []raftstoretest.Saved
		since := full.Header.Index
		for i := range 3 {
			raftstoretest.Churn(t, c, uint64(10+i), 40)
			inc := raftstoretest.Save(t, c.Nodes[i], since) // from another node each time
			incs, since = append(incs, inc), inc.Header.Index
		}
		want := raftstoretest.Contents(t, c.Nodes[0])
		before := c.Leader().MustPut("later", "x")
		raftstoretest.Churn(t, c, 99, 50)

		sub, err := c.Nodes[1].Store.FSM().Subscribe(fsm.Filter{}, before)
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		index := restore(t, c.Followers()[0], append([]raftstoretest.Saved{full}, incs...)...)
		if index <= before {
			t.Errorf("restored at %d, which is not after %d", index, before)
		}
		for _, n := range c.Nodes {
			raftstoretest.WantContents(t, n, want)
		}
		c.CheckEqual()
		for _, n := range c.Nodes {
			oneEngine(t, n)
		}
		if err := drain(t, sub); !errors.Is(err, fsm.ErrReset) {
			t.Errorf("a watcher ended with %v, want ErrReset", err)
		}
		if _, err := c.Nodes[1].Store.FSM().Subscribe(fsm.Filter{}, before); !errors.Is(err, mvcc.ErrCompacted) {
			t.Errorf("a watch from before: %v, want compacted", err)
		}
		for _, n := range c.Nodes {
			if id := n.Store.FSM().ClusterID(); id != raftstoretest.ClusterID {
				t.Errorf("%s is in cluster %q now", n.ID, id)
			}
		}
		if after := c.Leader().MustPut("after", "y"); after <= index {
			t.Errorf("a write after it has index %d, restored at %d", after, index)
		}
		if _, err := tryBackup(t, c.Nodes[0], since); !errors.Is(err, mvcc.ErrCompacted) {
			t.Errorf("an increment that reaches back behind the restore: %v", err)
		}
		restartAll(t, c)
		want["after"] = raftstoretest.Contents(t, c.Nodes[0])["after"]
		for _, n := range c.Nodes {
			raftstoretest.WantContents(t, n, want)
		}
		c.CheckEqual()
	})
}

func tryBackup(t *testing.T, n *raftstoretest.Node, since uint64) (snapshot.Header, error) {
	t.Helper()
	var b bytes.Buffer
	h, _, err := n.Store.Backups().Backup(t.Context(), &b, raftstore.BackupOptions{Since: since})
	return h, err
}

// drain reads a subscription to its end.
func drain(t *testing.T, sub *fsm.Subscription) error {
	t.Helper()
	ctx := testkit.Context(t)
	for {
		if _, _, err := sub.Next(ctx); err != nil {
			return err
		}
	}
}

func restartAll(t *testing.T, c *raftstoretest.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Leader()
}

// A backup of a cluster with a long log is restored into new clusters with short ones: the log
// is fast-forwarded on all nodes, and stays there after restarts and for joiners.
func TestRestoreIntoANewCluster(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, size := range []int{1, 3} {
		bubble.Run(t, fmt.Sprint(size), func(t *testing.T) {
			old := raftstoretest.New(t, 1)
			raftstoretest.Init(t, old, "old")
			raftstoretest.Churn(t, old, 1, testkit.Size(60, 300))
			for old.Nodes[0].MustPut("last", "z") < testkit.Size[uint64](80, 400) {
			}
			full := raftstoretest.Save(t, old.Nodes[0], 0)
			want := raftstoretest.Contents(t, old.Nodes[0])
			old.Nodes[0].Stop()

			c := raftstoretest.New(t, size)
			raftstoretest.Init(t, c, raftstoretest.ClusterID)
			c.Nodes[0].MustPut("mine", "goes")
			index := restore(t, c.Nodes[size-1], full)
			if index <= full.Header.Index {
				t.Errorf("restored at %d, the backup is of %d", index, full.Header.Index)
			}
			for _, n := range c.Nodes {
				raftstoretest.WantContents(t, n, want)
				if id := n.Store.FSM().ClusterID(); id != raftstoretest.ClusterID {
					t.Errorf("%s is in cluster %q now", n.ID, id)
				}
			}
			c.CheckEqual()
			if after := c.Nodes[0].MustPut("after", "y"); after <= index {
				t.Errorf("a write after it has index %d, restored at %d", after, index)
			}
			restartAll(t, c)
			c.Nodes[0].MustPut("again", "y")
			c.CheckEqual()

			cfg := raftstoretest.Config(t, "joiner")
			joiner := raftstoretest.Start(t, cfg)
			if err := joiner.Store.SetClusterID(raftstoretest.ClusterID); err != nil {
				t.Fatal(err)
			}
			if err := c.Leader().Store.AddNonvoter(t.Context(), joiner.ID, joiner.Store.Addr()); err != nil {
				t.Fatal(err)
			}
			c.Nodes = append(c.Nodes, joiner)
			c.CheckEqual()
			for _, k := range []string{"after", "again"} {
				want[k] = raftstoretest.Contents(t, c.Nodes[0])[k]
			}
			raftstoretest.WantContents(t, joiner, want)
			for _, n := range c.Nodes {
				_, err := n.Store.FSM().Subscribe(fsm.Filter{}, full.Header.Index+1e9)
				if !errors.Is(err, mvcc.ErrCompacted) {
					t.Errorf("%s: a watch from an index of the lost cluster: %v", n.ID, err)
				}
			}
		})
	}
}

// Writers continue during the restore: what is acknowledged before the restore is gone, what
// is acknowledged after it is there, and the nodes agree.
func TestRestoreUnderLoad(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, ahead := range map[string]bool{"of this cluster": false, "of one that is ahead": true} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			raftstoretest.Init(t, c, raftstoretest.ClusterID)
			raftstoretest.Churn(t, c, 1, 60)
			from := c
			if ahead {
				from = raftstoretest.New(t, 1)
				raftstoretest.Churn(t, from, 1, testkit.Size(500, 2000))
			}
			full := raftstoretest.Save(t, from.Nodes[0], 0)
			type ack struct {
				key   string
				index uint64
			}
			var mu sync.Mutex
			var acks []ack
			c.Delay(4 * time.Millisecond)
			stop := make(chan struct{})
			var wg sync.WaitGroup
			for w := range 6 {
				node := c.Nodes[w%3]
				wg.Go(func() {
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						key := fmt.Sprintf("load/%d/%d", w, i)
						if index, err := node.Put(key, "v"); err == nil {
							mu.Lock()
							acks = append(acks, ack{key, index})
							mu.Unlock()
						}
					}
				})
			}
			acked := func() int { mu.Lock(); defer mu.Unlock(); return len(acks) }
			grow := func(by int) {
				n := acked() + by
				testkit.Eventually(t, "more writes", func() error {
					if acked() < n {
						return errors.New("the writers do not get on")
					}
					return nil
				})
			}
			grow(50)
			index := restore(t, c.Nodes[0], full)
			grow(50)
			close(stop)
			wg.Wait()
			c.Delay(0)
			c.CheckEqual()
			got := raftstoretest.Contents(t, c.Nodes[2])
			for _, a := range acks {
				_, there := got[a.key]
				if there != (a.index > index) {
					t.Fatalf("%s, acknowledged at %d, is there: %v; restored at %d", a.key, a.index, there, index)
				}
			}
		})
	}
}

// Leftovers of an abandoned restore are removed from the state.
func TestAnUnfinishedRestoreIsTidiedUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		raftstoretest.Churn(t, c, 1, 20)
		full := raftstoretest.Save(t, c.Nodes[0], 0)
		want := raftstoretest.Contents(t, c.Nodes[0])
		broken := &breaking{Source: raftstoretest.Source(t, full), after: 5}
		options := raftstore.RestoreOptions{By: acl.Unrestricted("test")}
		if _, err := c.Nodes[1].Store.Restore(t.Context(), broken, options); !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		noPieces(t, c)
		// A restore whose node died: no process is carrying it out.
		for _, m := range []*command.Restore{
			{Step: command.Restore_BEGIN, Id: "gone", Node: c.Nodes[2].ID},
			{Step: command.Restore_CHUNK, Id: "gone", Data: bytes.Repeat([]byte("x"), 1000)},
		} {
			if _, err := c.Nodes[0].Store.Apply(t.Context(), raftstore.Own("test", m)); err != nil {
				t.Fatal(err)
			}
		}
		noPieces(t, c)
		raftstoretest.WantContents(t, c.Nodes[0], want)
	})
}

var errBroken = errors.New("broken")

// breaking fails after some records.
type breaking struct {
	snapshot.Source
	after int
}

func (b *breaking) Next() (snapshot.Record, error) {
	b.after--
	if b.after < 0 {
		return snapshot.Record{}, errBroken
	}
	return b.Source.Next()
}

func noPieces(t *testing.T, c *raftstoretest.Cluster) {
	t.Helper()
	testkit.Eventually(t, "the leftovers to be removed", func() error {
		v, err := c.Leader().Store.DB().View()
		if err != nil {
			return err
		}
		defer v.Close()
		return v.ScanKeys(keys.RestoreKey(), nil, func(key []byte) error { return fmt.Errorf("%q is left", key) })
	})
}

// A backup taken while writers write holds exactly what was acknowledged at or below
// its index.
func TestBackupUnderLoadIsConsistent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		type ack struct {
			key   string
			index uint64
		}
		acks := make([][]ack, 6)
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for w := range acks {
			wg.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					key := fmt.Sprintf("load/%d/%d", w, i)
					acks[w] = append(acks[w], ack{key, c.Nodes[w%3].MustPut(key, "v")})
				}
			})
		}
		var backups []raftstoretest.Saved
		since := uint64(0)
		for i := range 8 {
			bubble.Tick() // the writers continue at the same moment
			b := raftstoretest.Save(t, c.Nodes[i%3], since)
			if i > 0 && b.Header.Index < since {
				t.Fatalf("a backup at %d after one at %d", b.Header.Index, since)
			}
			backups, since = append(backups, b), b.Header.Index
		}
		close(stop)
		wg.Wait()
		for n := range backups {
			src, err := raftstoretest.Chain(t, backups[:n+1]...).Source(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			has := map[string]uint64{}
			for {
				r, err := src.Next()
				if err != nil {
					break
				}
				if key, ok := keys.UserKey(r.Key); ok {
					has[string(key)] = r.Version
				}
			}
			at := backups[n].Header.Index
			for _, a := range slices.Concat(acks...) {
				if got := has[a.key]; (a.index <= at) != (got == a.index) {
					t.Fatalf("backup %d, of index %d: %s, acknowledged at %d, is in it at %d",
						n, at, a.key, a.index, got)
				}
			}
		}
	})
}

// Cluster time does not go back with the data, and what was set in it comes along.
func TestRestoreKeepsTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		n.MustPut("a", "1")
		full := raftstoretest.Save(t, n, 0)
		time.Sleep(10 * time.Second)
		n.MustPut("a", "2")
		before := n.Store.ClusterTime()
		restore(t, n, full)
		if after := n.Store.ClusterTime(); after < before {
			t.Fatalf("cluster time went from %v back to %v", time.Duration(before), time.Duration(after))
		}
	})
}

// oneEngine waits until the engine that a restore replaced is gone.
func oneEngine(t *testing.T, n *raftstoretest.Node) {
	t.Helper()
	testkit.Eventually(t, "the old engine to be removed", func() error {
		dirs, err := filepath.Glob(filepath.Join(n.Config.DataDir, "engine", "[0-9]*"))
		if err == nil && len(dirs) != 1 {
			err = fmt.Errorf("engines of %s: %v", n.ID, dirs)
		}
		return err
	})
}

// hookedLogger runs the hook of a message in the goroutine that logs it, so that a test can act at
// that point.
type hookedLogger struct {
	hclog.Logger
	hooks map[string]func()
}

func (l hookedLogger) Named(string) hclog.Logger    { return l }
func (l hookedLogger) With(...any) hclog.Logger     { return l }
func (l hookedLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }
func (l hookedLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

func (l hookedLogger) Log(level hclog.Level, msg string, args ...any) {
	l.Logger.Log(level, msg, args...)
	if hook := l.hooks[msg]; hook != nil {
		hook()
	}
}

// observeSnapshots makes a snapshot due after every entry, and writes all levels of the log to out.
func observeSnapshots(cfg *raftstore.Config, out io.Writer, hooks map[string]func()) {
	cfg.SnapshotThreshold = 1
	cfg.SnapshotInterval = time.Second
	cfg.Logger = hookedLogger{hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: out}), hooks}
}

func TestEveryNodeReportsARestoreAndLogsNoError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var c *raftstoretest.Cluster
		wantProgress := func(want wire.RestoreProgress, nodes ...*raftstoretest.Node) {
			for _, n := range nodes {
				got, err := n.Store.RestoreProgress()
				assert.NoError(t, err)
				assert.Equal(t, want, got, n.ID)
			}
		}
		const piece = command.MaxRestoreChunk
		log := new(testkit.Log)
		c = raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			observeSnapshots(cfg, log, map[string]func(){"the state was replaced by a backup": func() {
				wantProgress(wire.RestoreProgress{Phase: wire.RestoreBuilding, DoneBytes: piece, TotalBytes: piece},
					c.Nodes[i])
			}})
		})
		c.Leader().MustPut("a", "saved")
		saved := raftstoretest.Save(t, c.Leader(), 0)
		c.Leader().Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			time.Sleep(3 * time.Second) // a snapshot becomes due on every node
			wantProgress(wire.RestoreProgress{Phase: wire.RestoreFinishing}, c.Nodes...)
			return install(state)
		})
		for _, step := range []*command.Restore{
			{Step: command.Restore_BEGIN, Id: "earlier", Node: "other"},
			{Step: command.Restore_CHUNK, Id: "earlier", Data: []byte("x")},
		} {
			_, err := c.Leader().Store.Apply(t.Context(), raftstore.Own("test", step))
			require.NoError(t, err)
		}
		c.CheckEqual()
		wantProgress(wire.RestoreProgress{Phase: wire.RestoreReplicating, DoneBytes: piece}, c.Nodes...)
		log.Take()

		restore(t, c.Followers()[0], saved)
		c.CheckEqual()
		wantProgress(wire.RestoreProgress{Phase: wire.RestoreNone}, c.Nodes...)
		require.Len(t, log.Lines("replaced by a backup"), 3)
		require.Empty(t, log.Lines("failed to take snapshot"))
		require.Empty(t, log.Lines("[ERROR]"))
	})
}

func TestARestoreCancelsASnapshotWithoutAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := new(testkit.Log)
		writing, restored := make(chan struct{}), make(chan struct{})
		hold := map[string]func(){"starting snapshot up to": sync.OnceFunc(func() {
			close(writing)
			<-restored
		})}
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { observeSnapshots(cfg, log, hold) }).Leader()
		n.MustPut("a", "saved")
		<-writing
		restore(t, n, raftstoretest.Save(t, n, 0))
		close(restored)
		testkit.Until(t, "the snapshot to end", func() bool { return len(log.Lines("dropped a snapshot")) > 0 })
		require.Empty(t, log.Lines("[ERROR]"))
	})
}
