package offline_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestRestoreOffline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 1)
		raftstoretest.Init(t, old, "old")
		raftstoretest.Churn(t, old, 1, 200)
		full := raftstoretest.Save(t, old.Nodes[0], 0)
		raftstoretest.Churn(t, old, 2, 30)
		inc := raftstoretest.Save(t, old.Nodes[0], full.Header.Index)
		want := raftstoretest.Contents(t, old.Nodes[0])

		cfg := raftstoretest.Config(t, "new")
		cfg.BindAddr = bubble.Addr(t)
		src, err := raftstoretest.Chain(t, full, inc).Source(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		id, err := offline.Restore(t.Context(), cfg, src, "")
		if err != nil {
			t.Fatal(err)
		}
		if left, err := filepath.Glob(filepath.Join(filepath.Dir(cfg.DataDir), "*")); err != nil || len(left) != 1 {
			t.Fatalf("in the parent directory: %v, %v", left, err)
		}
		n := raftstoretest.Start(t, cfg)
		c := &raftstoretest.Cluster{T: t, Nodes: []*raftstoretest.Node{n}}
		c.Leader()
		if got := n.Store.ClusterID(); got != id || n.Store.FSM().ClusterID() != id {
			t.Errorf("cluster %q and %q, want %q", got, n.Store.FSM().ClusterID(), id)
		}
		raftstoretest.WantContents(t, n, want)
		if index := n.MustPut("after", "y"); index <= inc.Header.Index {
			t.Errorf("a write has index %d, the backup %d", index, inc.Header.Index)
		}
		n.Stop()
		n.Start()
		c.Leader()
		if got := n.MustGet("after"); got != "y" {
			t.Errorf("after a restart: %q", got)
		}
		_, err = offline.Restore(t.Context(), cfg, src, "")
		if !errors.Is(err, raftstore.ErrLocked) {
			t.Errorf("into a directory with a node in it: %v", err)
		}
	})
}

// The restore builds the engine. The first start must find what it finds after building one from
// the snapshot.
func TestTheFirstStartAfterAnOfflineRestoreBuildsNoEngine(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(keyFile, []byte(encryption.NewKeyLine()), 0o600))
	masterKeys, err := encryption.ReadKeyFile(keyFile)
	require.NoError(t, err)
	for name, keys := range map[string]*encryption.Keys{"plain": nil, "encrypted": masterKeys} {
		bubble.Run(t, name, func(t *testing.T) {
			old := raftstoretest.New(t, 1)
			raftstoretest.Churn(t, old, 1, 30)
			old.Nodes[0].MustPut("large", strings.Repeat("v", 100_000))
			cfg := raftstoretest.Config(t, "new")
			cfg.BindAddr, cfg.Encryption = bubble.Addr(t), keys
			saved := raftstoretest.Save(t, old.Nodes[0], 0)
			_, err := offline.Restore(t.Context(), cfg, raftstoretest.Source(t, saved), "")
			require.NoError(t, err)
			withoutEngine := cfg
			withoutEngine.DataDir = t.TempDir()
			require.NoError(t, os.CopyFS(withoutEngine.DataDir, os.DirFS(cfg.DataDir)))
			require.NoError(t, os.RemoveAll(filepath.Join(withoutEngine.DataDir, "engine")))

			type start struct {
				historyStart, oldestChange, oldestSince uint64
				counts                                  store.Counts
				digest                                  [32]byte
				events                                  []string
			}
			firstStart := func(cfg raftstore.Config, wantBuilds int) start {
				log := new(testkit.Log)
				cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
				n := raftstoretest.Start(t, cfg)
				defer n.Stop()
				raftstoretest.WantContents(t, n, raftstoretest.Contents(t, old.Nodes[0]))
				require.Len(t, log.Lines("fsm: restored snapshot"), wantBuilds)
				db := n.Store.DB()
				digest, _, err := db.Digest(t.Context(), n.Store.FSM().RestoreIndex())
				require.NoError(t, err)
				n.MustPut("after", "v")
				return start{
					db.History().Start(), db.History().Oldest([]byte("kv:")), db.OldestSince(),
					db.Counts(), digest, logEventsOf(t, n),
				}
			}
			require.Equal(t, firstStart(withoutEngine, 1), firstStart(cfg, 0))
		})
	}
}

// halting is a source that signals when its first record is wanted, and waits then.
type halting struct {
	snapshot.Source
	once     sync.Once
	came, on chan struct{}
	err      error // instead of the rest, if not nil
}

func (h *halting) Next() (snapshot.Record, error) {
	h.once.Do(func() {
		close(h.came)
		<-h.on
	})
	if h.err != nil {
		return snapshot.Record{}, h.err
	}
	return h.Source.Next()
}

// Of two restores into one directory one succeeds, and the other one returns an error. No node
// starts on the directory of one that has failed.
func TestTwoOfflineRestoresIntoOneDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 1)
		raftstoretest.Init(t, old, "old")
		raftstoretest.Churn(t, old, 1, 100)
		full := raftstoretest.Save(t, old.Nodes[0], 0)
		want := raftstoretest.Contents(t, old.Nodes[0])
		source := func() snapshot.Source {
			src, err := raftstoretest.Chain(t, full).Source(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			return src
		}
		cfg := raftstoretest.Config(t, "new")
		cfg.BindAddr = bubble.Addr(t)
		for _, broken := range []error{errors.New("broken"), nil} {
			first := &halting{Source: source(), came: make(chan struct{}), on: make(chan struct{}), err: broken}
			ended := make(chan error, 1)
			var id string
			go func() {
				var err error
				id, err = offline.Restore(t.Context(), cfg, first, "")
				ended <- err
			}()
			<-first.came
			if _, err := offline.Restore(t.Context(), cfg, source(), ""); !errors.Is(err, raftstore.ErrLocked) {
				t.Errorf("beside another one: %v", err)
			}
			close(first.on)
			if err := <-ended; !errors.Is(err, broken) {
				t.Fatalf("the first: %v, want %v", err, broken)
			}
			if broken != nil {
				_, err := raftstore.Open(cfg)
				require.ErrorContains(t, err, "repeat `konsul backup restore SOURCE --data-dir "+cfg.DataDir)
				continue
			}
			n := raftstoretest.Start(t, cfg)
			(&raftstoretest.Cluster{T: t, Nodes: []*raftstoretest.Node{n}}).Leader()
			if got := n.Store.ClusterID(); got != id {
				t.Errorf("cluster %q, want %q", got, id)
			}
			raftstoretest.WantContents(t, n, want)
		}
	})
}

// A restore works in place. It replaces an earlier restore and a node that was never in a cluster,
// and removes nothing else.
func TestDirectoriesOfAnOfflineRestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 1)
		raftstoretest.Init(t, old, "old")
		old.Nodes[0].MustPut("a", "saved")
		full := raftstoretest.Save(t, old.Nodes[0], 0)
		old.Nodes[0].Stop()
		restore := func(cfg raftstore.Config) error {
			src, err := raftstoretest.Chain(t, full).Source(t.Context(), nil)
			require.NoError(t, err)
			_, err = offline.Restore(t.Context(), cfg, src, "")
			return err
		}
		volume, cfg := t.TempDir(), raftstoretest.Config(t, "new")
		cfg.BindAddr = bubble.Addr(t)
		require.NoError(t, os.Symlink(volume, cfg.DataDir))
		require.NoError(t, os.Mkdir(volume+"/lost+found", 0))
		keeps := func(name string) {
			require.NoError(t, os.WriteFile(filepath.Join(volume, name), nil, 0o600))
			before, _ := filepath.Glob(volume + "/*")
			require.ErrorContains(t, restore(cfg), "it has "+name)
			after, _ := filepath.Glob(volume + "/*")
			require.Equal(t, before, after)
			require.NoError(t, os.Remove(filepath.Join(volume, name)))
		}
		keeps("snapshots")

		waiting := raftstoretest.Start(t, cfg)
		require.ErrorIs(t, restore(cfg), raftstore.ErrLocked)
		waiting.Stop()
		require.NoError(t, restore(cfg), "after a node that was never in a cluster")
		keeps("notes.tmp")

		cfg.NodeID = "other"
		_, err := raftstore.Open(cfg)
		require.ErrorIs(t, err, raftstore.ErrBadConfig)
		require.NoError(t, restore(cfg), "after a start with another id")
		n := raftstoretest.Start(t, cfg)
		(&raftstoretest.Cluster{T: t, Nodes: []*raftstoretest.Node{n}}).Leader()
		require.Equal(t, "saved", n.MustGet("a"))
		require.DirExists(t, volume+"/lost+found")
		n.Stop()
		require.NoError(t, os.Remove(volume+"/checkpoint.json"))
		require.ErrorContains(t, restore(cfg), "data of a node of cluster")

		member := old.Nodes[0].Config
		require.NoError(t, os.Remove(member.DataDir+"/cluster.json"))
		require.NoError(t, os.Remove(member.DataDir+"/checkpoint.json"))
		require.ErrorContains(t, restore(member), "is not empty", "a member that has only its log")
	})
}

func TestARestoredNodeLeadsAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		source := raftstoretest.New(t, 1).Leader()
		source.MustPut("a", "v")
		cfg := raftstoretest.Config(t, "alone")
		cfg.Heartbeat, cfg.Election = time.Second, time.Second
		_, err := offline.Restore(t.Context(), cfg, raftstoretest.Source(t, raftstoretest.Save(t, source, 0)), "")
		require.NoError(t, err)
		began := time.Now()
		raftstoretest.Start(t, cfg).MustPut("b", "v")
		require.Less(t, time.Since(began), cfg.Heartbeat/4)
	})
}
