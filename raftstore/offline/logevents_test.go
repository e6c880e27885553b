package offline_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// logEventsOf returns the kinds and authors of a node's events, the oldest first.
func logEventsOf(t *testing.T, n *raftstoretest.Node) (all []string) {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	events, err := v.LogEvents()
	require.NoError(t, err)
	for _, e := range events {
		require.WithinDuration(t, time.Now(), record.WallTime(e.Time), time.Hour)
		all = append(all, fmt.Sprint(e.Kind, " by ", e.Author))
	}
	return all
}

func TestLogEventsSurviveSnapshotsRestartsAndRecoveries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		raftstoretest.Init(t, c, raftstoretest.ClusterID)
		file := raftstoretest.Save(t, c.Leader(), 0)
		n, down := c.Followers()[0], c.Followers()[1]
		down.Stop()
		by := acl.Unrestricted("test")
		_, err := n.Store.DropHistory(t.Context(), raftstore.Drop{By: by, StatedName: "ann"})
		require.NoError(t, err)
		_, err = n.Store.Restore(t.Context(), raftstoretest.Source(t, file),
			raftstore.RestoreOptions{By: by, StatedName: "bob"})
		require.NoError(t, err)
		down.Start() // it gets a snapshot
		n.Stop()
		n.Start()
		c.CheckEqual()
		want := []string{"HISTORY_DROP by ann (unverified)", "RESTORE by bob (unverified)"}
		for _, member := range c.Nodes {
			require.Equal(t, want, logEventsOf(t, member), member.ID)
		}

		for _, member := range c.Nodes {
			member.Stop()
		}
		_, err = offline.Recover(t.Context(), n.Config, "", "eve", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		n.Start()
		c.Leader()
		require.Equal(t, append(want, "RECOVERY by eve (unverified)"), logEventsOf(t, n))

		cfg := raftstoretest.Config(t, "new")
		cfg.BindAddr = bubble.Addr(t)
		_, err = offline.Restore(t.Context(), cfg, raftstoretest.Source(t, raftstoretest.Save(t, n, 0)), "joe")
		require.NoError(t, err)
		require.Equal(t, []string{"RESTORE by joe (unverified)"}, logEventsOf(t, raftstoretest.Start(t, cfg)))
	})
}
