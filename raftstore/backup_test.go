package raftstore_test

import (
	"bytes"
	"crypto/sha256"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A backup does not hold the GC watermark. Every node takes increments since it from its history.
func TestEveryNodeTakesAnIncrementFromItsHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, noWatermarkDelay)
		c.Leader().MustPut("a", "1")
		full := raftstoretest.Save(t, c.Followers()[0], 0)
		last := c.Leader().MustPut("a", "2")
		for _, n := range c.Nodes {
			raiseWatermark(t, n, last)
			raftstoretest.Chain(t, full, raftstoretest.Save(t, n, full.Header.Index))
			history, err := n.Store.DB().History().Report()
			require.NoError(t, err)
			require.Equal(t, full.Header.Index, history.FullBackup)
		}
	})
}

func TestHoldKeepsTheStateOfABackup(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1, noWatermarkDelay).Leader()
		release, err := n.Store.Backups().Hold()
		require.NoError(t, err)
		h := raftstoretest.Save(t, n, 0).Header
		n.MustPut("a", "1")
		require.NoError(t, n.Store.Checkpoint())
		require.NoError(t, n.Store.Backups().BackupAt(t.Context(), io.Discard, h))
		release()
		raiseWatermark(t, n, n.MustPut("a", "2"))
		require.ErrorIs(t, n.Store.Backups().BackupAt(t.Context(), io.Discard, h), mvcc.ErrCompacted)
	})
}

// Two clusters with the same id and the same indexes stand for a cluster and its copy.
func TestAnIncrementOfACopyIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fulls, increments [2]snapshot.Header
		for i := range 2 {
			n := raftstoretest.New(t, 1).Leader()
			var err error
			fulls[i], _, err = n.Store.Backups().Backup(t.Context(), io.Discard, raftstore.BackupOptions{})
			require.NoError(t, err)
			require.Equal(t, raftstoretest.ClusterID, fulls[i].ClusterID,
				"a backup before the leader has recorded the id")
			increments[i], _, err = n.Store.Backups().Backup(t.Context(), io.Discard,
				raftstore.BackupOptions{Since: fulls[i].Index})
			require.NoError(t, err)
		}
		names := []string{"full", "increment"}
		require.NoError(t, snapshot.CheckChain([]snapshot.Header{fulls[0], increments[0]}, names))
		require.ErrorContains(t, snapshot.CheckChain([]snapshot.Header{fulls[0], increments[1]}, names),
			"different copies")
	})
}

// The history has no deletions of tokens or leases, so the increment must replace all of them.
func TestAnIncrementFromTheHistoryRestoresDeletions(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1, noWatermarkDelay)
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		n := c.Leader()
		apply := func(m proto.Message) {
			res, err := n.Store.Apply(t.Context(), raftstore.Own("test", m))
			require.NoError(t, err)
			require.Equal(t, command.Result_OK, res.Code, "%T", m)
		}
		for _, id := range []string{"kept", "gone"} {
			hash := sha256.Sum256([]byte(id))
			apply(&record.Service{Name: id, Id: id, Ttl: int64(time.Hour)})
			apply(&command.SessionCreate{Id: id, Ttl: int64(time.Hour)})
			apply(&command.Acl{
				Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: hash[:], Policies: []string{"management"},
			})
		}
		raftstoretest.Churn(t, c, 1, 40)
		full := raftstoretest.Save(t, n, 0)
		apply(&command.ServiceDelete{Name: "gone", Id: "gone"})
		apply(&command.SessionDestroy{Id: "gone"})
		apply(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "gone"})
		raftstoretest.Churn(t, c, 2, 40)
		raiseWatermark(t, n, n.Store.AppliedIndex())
		fromHistory := raftstoretest.Save(t, n, full.Header.Index)
		raftstoretest.Churn(t, c, 3, 10)
		fromBadger := raftstoretest.Save(t, n, fromHistory.Header.Index)

		chain, err := raftstoretest.Chain(t, full, fromHistory, fromBadger).Source(t.Context(), nil)
		require.NoError(t, err)
		var merged, direct bytes.Buffer
		_, err = snapshot.Copy(&merged, chain)
		require.NoError(t, err)
		require.NoError(t, n.Store.Backups().BackupAt(t.Context(), &direct, chain.Header()))
		require.Equal(t, fsmtest.ReadFile(t, direct.Bytes()), fsmtest.ReadFile(t, merged.Bytes()))

		want := raftstoretest.Contents(t, n)
		raftstoretest.Churn(t, c, 4, 10)
		restore(t, n, full, fromHistory, fromBadger)
		raftstoretest.WantContents(t, n, want)
		require.EqualValues(t, 1, n.Store.DB().Counts().Services)
	})
}

// A follower may stop before it has applied a write that it has acknowledged. So the leader must
// save the forwarded writes in progress, and refuse later ones.
func TestALeaderAcknowledgesNoForwardedWriteAfterItsLastBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, follower := c.Leader(), c.Followers()[0]
		raftstoretest.Save(t, leader, 0) // records the id of the cluster
		destination, err := backup.NewStore(t.TempDir(), backup.StoreOptions{})
		require.NoError(t, err)
		schedule := &backup.Schedule{
			Node: leader.Store.Backups(), Store: destination, Log: hclog.NewNullLogger(),
			Every: time.Hour, Increment: time.Second,
		}

		resume := leader.Store.HangAppends()
		time.AfterFunc(200*time.Millisecond, resume)
		acknowledged := make(chan uint64, 1)
		go func() {
			index, _ := follower.Put("in progress", "1")
			acknowledged <- index
		}()
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, schedule.SaveLast(t.Context(), true))
		index := <-acknowledged
		require.NotZero(t, index, "a write in progress succeeds")
		saved, _, err := backup.Scan(t.Context(), destination, nil)
		require.NoError(t, err)
		require.GreaterOrEqual(t, saved.Last().Header.Index, index)

		_, err = follower.Put("late", "1")
		require.True(t, raftstore.NotApplied(err), "a later write is refused, but got: %v", err)
		c.MoveTo(c.Followers()[1])
		follower.MustPut("late", "1")
	})
}
