package offline_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Each cluster is lost in turn, and all restores use the same file, which has a held lock.
func TestIndexesGrowOverRestoresAndRecoveries(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		n := c.Nodes[0]
		_, err := n.Store.Apply(t.Context(), raftstore.Own("test", &command.SessionCreate{Id: "s"}))
		require.NoError(t, err)
		token := func() uint64 {
			op := &command.Op{Kind: command.Op_ACQUIRE, Key: []byte("job"), Session: "s"}
			res, err := n.Store.Apply(t.Context(), raftstore.Own("test", &command.Txn{Then: []*command.Op{op}}))
			require.NoError(t, err)
			return res.Results[0].LockIndex
		}
		token()
		file := raftstoretest.Save(t, n, 0)

		for _, how := range []string{"offline", "recover", "online", "offline"} {
			lost := n.MustPut("lost", "v") + 100_000 // the writes of the next second
			n.Stop()
			time.Sleep(time.Second)
			switch how {
			case "offline":
				cfg := raftstoretest.Config(t, "new")
				cfg.BindAddr = bubble.Addr(t)
				_, err = offline.Restore(t.Context(), cfg, raftstoretest.Source(t, file), "")
				require.NoError(t, err)
				n = raftstoretest.Start(t, cfg)
			case "recover":
				_, err = offline.Recover(t.Context(), n.Config, "", "", func(offline.Recovery) error { return nil })
				require.NoError(t, err)
				n.Start()
			case "online":
				n = raftstoretest.New(t, 1).Nodes[0]
				_, err = n.Store.Restore(t.Context(), raftstoretest.Source(t, file),
					raftstore.RestoreOptions{By: acl.Unrestricted("test")})
				require.NoError(t, err)
			}
			c.Nodes[0] = n
			c.Leader()
			first := token()
			require.Greater(t, first, lost, how)

			n.Stop()
			n.Start()
			c.Leader()
			require.Equal(t, first, token(), "%s: the holder keeps its new token", how)
			_, err = n.Store.FSM().Subscribe(fsm.Filter{}, lost)
			require.ErrorIs(t, err, mvcc.ErrCompacted, "%s: a watch", how)
			_, err = n.Store.DB().ViewAt(lost)
			require.ErrorIs(t, err, mvcc.ErrCompacted, "%s: a read of the past", how)
			_, _, err = n.Store.Backups().Backup(t.Context(), io.Discard, raftstore.BackupOptions{Since: lost})
			require.ErrorIs(t, err, mvcc.ErrCompacted, "%s: an increment", how)
			require.NoError(t, n.Store.FSM().WaitChange(testkit.Context(t), lost, fsm.Filter{Key: []byte("lost")}), how)
		}
	})
}
