// Package upgrade tests the raise of the log's format. It is a separate package because the format
// of package formattest applies to the whole process.
package upgrade

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/logformat/formattest"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// first is the format of a log that was never raised, and next is that of package formattest.
var first, next uint32 = logformat.First, logformat.Newest + 1

func TestMain(m *testing.M) {
	formattest.Enable()
	testkit.Main(m)
}

func raise(format uint32) fsmtest.Command {
	return fsmtest.Command{Type: command.Type_TYPE_FORMAT_RAISE, Message: &command.FormatRaise{Format: format}}
}

func raiseStore(t *testing.T, s *raftstore.Store) {
	t.Helper()
	_, err := s.Apply(testkit.Context(t), raftstore.Own("test", raise(next).Message))
	require.NoError(t, err)
}

func awaitRaise(t *testing.T, s *raftstore.Store) {
	t.Helper()
	testkit.Until(t, "the next format", func() bool { return s.Format() == next })
}

// nextBackup returns a backup of the next format with the key k.
func nextBackup(t *testing.T) []byte {
	t.Helper()
	m := fsmtest.New(t)
	m.Do(raise(next))
	m.Txn(fsmtest.Set("k", "backup"))
	var file bytes.Buffer
	_, _, err := m.Backup(t.Context(), &file, 0, nil)
	require.NoError(t, err)
	return file.Bytes()
}

func TestTheFormatIsPartOfTheState(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := fsmtest.Open(t, mvcc.Options{Dir: dir})
	m.Txn(fsmtest.Set("k", "v"))
	require.Equal(t, first, m.Format())
	for _, format := range []uint32{next, next, first} {
		m.Do(raise(format))
		require.Equal(t, next, m.Format())
	}
	digest := m.MustDigest(2)
	m.ApplyBatch(m.Log)
	require.Equal(t, digest, m.MustDigest(4), "after a replay")
	m.Stop()
	again := fsmtest.Open(t, mvcc.Options{Dir: dir})
	again.ApplyBatch(m.Log)
	require.Equal(t, next, again.Format())
	require.Equal(t, digest, again.MustDigest(4), "after a restart")

	other := fsmtest.New(t)
	require.NoError(t, other.Restore(io.NopCloser(bytes.NewReader(nextBackup(t)))))
	require.Equal(t, next, other.Format(), "after a snapshot")
}

func TestAnUnknownFormatIsNotProposed(t *testing.T) {
	for _, format := range []uint32{0, first - 1, next + 1} {
		require.Error(t, command.Validate(command.Type_TYPE_FORMAT_RAISE, raise(format).Message), format)
	}
}

// Some replicas may not know the records of such a backup. All replicas refuse it, and none stops.
func TestReplicasRefuseABackupOfAnotherFormat(t *testing.T) {
	t.Parallel()
	m, file := fsmtest.New(t), nextBackup(t)
	restore := func(format uint32) command.Result_Code {
		file[9] = byte(format)
		id, sum := fmt.Sprint(len(m.Log)), sha256.Sum256(file)
		step := func(s *command.Restore) command.Result_Code {
			return m.Do(fsmtest.Command{Type: command.Type_TYPE_RESTORE, Message: s}).Code
		}
		require.Equal(t, command.Result_OK, step(&command.Restore{Step: command.Restore_BEGIN, Id: id, Node: "n"}))
		require.Equal(t, command.Result_OK, step(&command.Restore{Step: command.Restore_CHUNK, Id: id, Data: file}))
		return step(&command.Restore{Step: command.Restore_COMMIT, Id: id, Chunks: 1, Sha256: sum[:]})
	}
	for _, format := range []uint32{first - 1, next, next + 1} {
		require.Equal(t, command.Result_RESTORE_REFUSED, restore(format), format)
	}
	m.Do(raise(next))
	require.Equal(t, command.Result_OK, restore(next))
	require.Equal(t, next, m.Format())
}

// The previous version would not notice the raise by itself once a snapshot has replaced the entry.
func TestTheDataDirectoryHasTheFormat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.NewInFormat(t, first, 1).Nodes[0]
		readAsPrevious := func() error {
			_, err := statefile.Read(filepath.Join(n.Config.DataDir, datadir.ClusterFile), logformat.First,
				new(struct{}))
			return err
		}
		require.NoError(t, readAsPrevious())
		raiseStore(t, n.Store)
		n.Stop()
		require.ErrorIs(t, readAsPrevious(), statefile.ErrTooNew)
		n.Start()
		awaitRaise(t, n.Store)
	})
}

func TestABackupOfTheNextFormatNeedsTheRaise(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, file := testkit.Context(t), nextBackup(t)
		read := func() snapshot.Source {
			r, err := snapshot.NewReader(bytes.NewReader(file))
			require.NoError(t, err)
			return r
		}
		n := raftstoretest.NewInFormat(t, first, 1).Nodes[0]
		before := n.MustPut("k", "v")
		_, err := n.Store.Restore(ctx, read(), raftstore.RestoreOptions{By: acl.Unrestricted("test")})
		require.ErrorIs(t, err, snapshot.ErrTooNew)
		require.Equal(t, before, n.Store.CommitIndex())
		raiseStore(t, n.Store)
		_, err = n.Store.Restore(ctx, read(), raftstore.RestoreOptions{By: acl.Unrestricted("test")})
		require.NoError(t, err)
		require.Equal(t, "backup", n.MustGet("k"))

		cfg := raftstoretest.Config(t, "alone")
		_, err = offline.Restore(ctx, cfg, read(), "")
		require.NoError(t, err)
		alone := raftstoretest.Start(t, cfg)
		testkit.Until(t, "a leader", alone.Store.IsLeader)
		require.Equal(t, next, alone.Store.Format())
		require.Equal(t, "backup", alone.MustGet("k"))
	})
}

// A node that has just started, or was cut off, has an older format than its cluster.
func TestAFollowerThatHasMissedTheRaiseRestoresABackupOfTheNextFormat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := nextBackup(t)
		c := raftstoretest.NewInFormat(t, first, 3)
		leader, behind := c.Leader(), c.Followers()[0]
		restore := func() error {
			r, err := snapshot.NewReader(bytes.NewReader(file))
			require.NoError(t, err)
			_, err = behind.Store.Restore(t.Context(), r, raftstore.RestoreOptions{By: acl.Unrestricted("test")})
			return err
		}
		behind.Isolate()
		raiseStore(t, leader.Store)
		require.ErrorIs(t, restore(), raftstore.ErrNoLeader)
		require.Equal(t, first, behind.Store.Format())

		behind.Rejoin()
		testkit.Eventually(t, "the restore", restore)
		require.Equal(t, "backup", leader.MustGet("k"))
	})
}

func TestTheFormatRisesWhenEveryMemberReadsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := ""
		c := clustertest.New(t, clustertest.Options{Cluster: func(cfg *cluster.Config) {
			if cfg.APIAddr == old {
				cfg.NewestFormat = first
			}
		}})
		last := c.Nodes[2]
		old = last.API
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitVoters(3, c.Nodes...)
		useNextFormat := func(n *clustertest.Node) error {
			_, err := n.Store.Apply(t.Context(), raftstore.Own("test", &command.UserEvent{Id: "e", Name: "e"}))
			return err
		}
		refused := func() error {
			for _, n := range c.Nodes[:2] {
				require.Equal(t, first, n.Store.Format())
				require.ErrorContains(t, useNextFormat(n), "upgrade all members")
			}
			return nil
		}
		const pass = 5 * time.Second // the leader asks the members every second
		testkit.Consistently(t, pass, refused)
		last.Stop()
		c.WaitLeader(c.Nodes[:2]...)
		testkit.Consistently(t, pass, refused)
		old = ""
		last.Start()
		for _, n := range c.Nodes {
			awaitRaise(t, n.Store)
			testkit.Eventually(t, "the new feature", func() error { return useNextFormat(n) })
		}
		testkit.Until(t, "all members to report the format", func() bool {
			peers := last.Manager.Peers(t.Context())
			return len(peers) == 3 && !slices.ContainsFunc(peers, func(p cluster.Peer) bool { return p.Format != next })
		})
	})
}

func TestThePreviousVersionCannotJoinAfterTheRaise(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := ""
		c := clustertest.Started(t, clustertest.Options{Nodes: 1, Cluster: func(cfg *cluster.Config) {
			cfg.Version = "9.9"
			if cfg.APIAddr == old {
				cfg.NewestFormat = first
			}
		}})
		leader, late := c.Nodes[0], c.Add(0)
		awaitRaise(t, leader.Store)
		old, late.Join = late.API, nil
		late.Start()
		_, err := late.Manager.SendJoin(t.Context(), leader.API)
		require.ErrorContains(t, err, "install Konsul 9.9")
		require.Equal(t, "bad_request", cluster.Code(err))
		servers := leader.Store.Servers()
		require.Len(t, servers, 1)
		late.Stop()
		old, late.Join = "", c.APIs()
		late.Start()
		c.WaitVoters(2, c.Nodes...)
	})
}

// With the first format, an engine would refuse the backups of nodes of its own version.
func TestAnEmbeddedStoreRaisesItsFormat(t *testing.T) {
	s, err := raftstore.OpenEmbedded("", false, nil)
	require.NoError(t, err)
	defer s.Close()
	require.Equal(t, next, s.Format())
}

// The leader cannot ask a member that has failed since the bootstrap, and need not.
func TestANewClusterBeginsWithTheNewestFormat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.New(t, clustertest.Options{})
		for _, n := range c.Nodes {
			n.Start()
		}
		testkit.Until(t, "the bootstrap", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *clustertest.Node) bool { return !n.Store.HasState() })
		})
		for _, n := range c.Nodes {
			require.Equal(t, first, n.Store.Format(), "the test needs a cluster without a leader")
			n.Stop()
		}
		for _, n := range c.Nodes[:2] {
			n.Start()
		}
		n := c.Nodes[0]
		testkit.Until(t, "a ready node", func() bool { return n.Store.Ready(t.Context()) == nil })
		require.Equal(t, next, n.Store.Format())
	})
}

func TestNoWritePrecedesTheFormatOfANewCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := raftstoretest.Start(t, raftstoretest.Config(t, "n1")).Store
		self := raftstore.Server{ID: "n1", Address: s.Addr(), Voter: true}
		require.NoError(t, s.Bootstrap("c", next, []raftstore.Server{self}))
		put := raftstore.Own("test", &command.Txn{Then: []*command.Op{fsmtest.Set("k", "v")}})
		testkit.Eventually(t, "a write", func() error {
			_, err := s.Apply(t.Context(), put)
			return err
		})
		require.Equal(t, next, s.Format(), "no reconciler runs here")
	})
}
