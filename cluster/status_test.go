package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// Every member's full disk and wrong clock are seen from any node.
func TestStatusShowsFullDisksAndWrongClocks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var odd atomic.Value // the data directory of the node with both
		odd.Store("")
		c := clustertest.Started(t, clustertest.Options{
			Store: func(s *raftstore.Config) {
				if s.DataDir == odd.Load() {
					s.MinFreeSpace = 1 << 60
				}
			},
			Cluster: func(m *cluster.Config) {
				if m.DataDir == odd.Load() {
					m.Clock = func() time.Time { return time.Now().Add(-time.Hour) }
				}
			},
		})
		n := c.Followers()[0]
		id := n.ID()
		odd.Store(n.Dir)
		n.Stop()
		n.Start()
		testkit.Eventually(t, "the status to show both", func() error {
			for _, p := range c.Leader().Manager.Status(testkit.Context(t)).Peers {
				offset := time.Duration(p.ClockOffsetMS) * time.Millisecond
				wrong := offset < -50*time.Minute && offset > -70*time.Minute
				if p.DiskFull != (p.ID == id) || wrong != (p.ID == id) {
					return fmt.Errorf("%+v", p)
				}
			}
			return nil
		})
	})
}

func TestStatusShowsTheHistoryOfEachMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		c.Leader().MustPut("a", "1")
		time.Sleep(3 * time.Second)
		peers := c.Leader().Manager.Status(testkit.Context(t)).Peers
		require.Len(t, peers, 3)
		for _, p := range peers {
			require.GreaterOrEqual(t, p.HistorySeconds, int64(3), p.ID)
			require.Less(t, p.HistorySeconds, int64(600), p.ID)
			require.GreaterOrEqual(t, p.HistoryQuietSeconds, p.HistorySeconds, p.ID)
			require.False(t, p.HistoryFetching, p.ID)
		}
	})
}

// A removed node says why it serves no more.
func TestARemovedNodeSaysSo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		n := c.Followers()[0]
		if err := c.Leader().Manager.Leave(testkit.Context(t), n.ID()); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the node to say that it was removed", func() error {
			if err := n.Manager.Fault(); !errors.Is(err, raftstore.ErrRemoved) {
				return fmt.Errorf("trouble: %w", err)
			}
			return nil
		})
	})
}

func TestEveryNodeShowsTheStateOfTheBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var schedules sync.Map // from a data directory to the status of that node
		c := clustertest.Started(t, clustertest.Options{Cluster: func(m *cluster.Config) {
			dir := m.DataDir
			m.Backup = func() *wire.BackupStatus {
				value, _ := schedules.Load(dir)
				status, _ := value.(*wire.BackupStatus)
				return status
			}
		}})
		leader, asked, other := c.Leader(), c.Followers()[0], c.Followers()[1]
		status := func() *wire.BackupStatus { return asked.Manager.Status(t.Context()).Backup }
		configure := func(node string) {
			for _, n := range c.Nodes {
				schedules.Store(n.Dir, &wire.BackupStatus{Node: node})
			}
		}
		require.Nil(t, status())

		point := time.Now().UTC()
		configure("")
		schedules.Store(leader.Dir, &wire.BackupStatus{RecoveryPoint: point, Error: "down"})
		require.Equal(t, &wire.BackupStatus{Node: leader.ID(), RecoveryPoint: point, Error: "down"}, status())
		schedules.Store(other.Dir, &wire.BackupStatus{RecoveryPoint: point}) // a former leader
		schedules.Store(leader.Dir, &wire.BackupStatus{})
		require.Equal(t, point, status().RecoveryPoint)
		schedules.Store(leader.Dir, &wire.BackupStatus{Error: "damaged"})
		require.Zero(t, status().RecoveryPoint)
		schedules.Delete(leader.Dir)
		require.Contains(t, status().Error, "configuration differs")
		configure("typo")
		require.Contains(t, status().Error, `"typo", which is not a member`)
		configure(other.ID())
		require.Equal(t, &wire.BackupStatus{Node: other.ID()}, status())
		other.Stop()
		require.Contains(t, status().Error, "does not respond")
	})
}
