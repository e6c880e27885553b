package raftstore_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// addVoter starts a node and makes it a voter of c.
func addVoter(t *testing.T, c *raftstoretest.Cluster, id string) *raftstoretest.Node {
	t.Helper()
	leader, n := c.Leader(), joiner(t, id, raftstoretest.ClusterID)
	require.NoError(t, leader.Store.AddNonvoter(t.Context(), id, n.Store.Addr()))
	testkit.Eventually(t, id+" to catch up", n.Store.Readable)
	require.NoError(t, leader.Store.Promote(t.Context(), id))
	c.Nodes = append(c.Nodes, n)
	return n
}

// afterRestore is a logger that calls fn when the state machine has published a snapshot, and Raft
// still has the configuration from before it.
func afterRestore(fn func()) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Mutex: hclog.NoopLocker{},
		Exclude: func(_ hclog.Level, msg string, _ ...any) bool {
			if strings.HasPrefix(msg, "restored snapshot") {
				fn()
			}
			return true
		},
	})
}

// The first node of a cluster gets a new disk. The snapshot that it receives has it as the only
// member, and it loses contact before the later entries arrive.
func TestAJoinerDoesNotLeadByAnOldConfiguration(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		first := c.Leader()
		require.NoError(t, first.Store.CutLog(t.Context()))
		others := []*raftstoretest.Node{addVoter(t, c, "n2"), addVoter(t, c, "n3")}
		c.MoveTo(others[0])
		require.NoError(t, c.Leader().Store.RemoveServer(t.Context(), first.ID))
		first.Stop()
		c.Leader().MustPut("k", "v")

		require.NoError(t, os.RemoveAll(first.Config.DataDir))
		logger := first.Config.Logger
		first.Config.Logger = afterRestore(first.Isolate)
		first.Start()
		require.NoError(t, first.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, c.Leader().Store.AddNonvoter(t.Context(), first.ID, first.Store.Addr()))
		require.NoError(t, first.Store.DB().WaitPublished(t.Context(), 1))
		bubble.Tick()
		first.Stop()
		first.Config.Logger = logger
		first.Start()
		term := first.Store.Term()
		time.Sleep(5 * time.Second)
		elections := first.Store.Term() - term
		_, early := first.Get("k", raftstore.ReadOptions{Consistency: raftstore.Stale})

		first.Rejoin()
		time.Sleep(5 * time.Second)
		for _, n := range c.Nodes {
			require.False(t, n.Store.Removed(), n.ID)
		}
		require.ErrorIs(t, early, raftstore.ErrNotReady)
		require.EqualValues(t, 1, elections)
		testkit.Eventually(t, "the joiner to catch up", first.Store.Readable)
		require.Equal(t, "v", first.MustGet("k"))
		testkit.Until(t, "the configured timeouts", func() bool {
			return first.Store.Raft().ReloadableConfig().HeartbeatTimeout == first.Config.Heartbeat
		})
	})
}

// A member that joined while a follower was down asks it at the end of the follower's snapshot.
func TestAFollowerWithAnOldConfigurationRemovesNoMember(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		behind := c.Followers()[0]
		behind.Stop()
		c.Leader().MustPut("k", "v") // the leader repeats this message, so it has no configuration
		bubble.Tick()
		added := addVoter(t, c, "n4")
		require.NoError(t, c.Leader().Store.CutLog(t.Context()))

		asked := make(chan struct{})
		behind.Config.Logger = afterRestore(func() {
			added.Store.AskOthers()
			close(asked)
		})
		behind.Start()
		<-asked
		require.False(t, added.Store.Removed())
	})
}

// A member gets an empty data directory, and joins again. It receives configurations with its
// predecessor as a voter, then one without its id, and then its own.
func TestAJoinerIsNotRemovedByOldConfigurations(t *testing.T) {
	testkit.Long(t)
	for _, from := range []string{"log", "snapshot"} {
		t.Run(from, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = 1 })
				leader, n := c.Leader(), c.Followers()[0]
				if from == "snapshot" {
					require.NoError(t, leader.Store.CutLog(t.Context()))
				}
				n.Stop()
				require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
				removal := leader.Store.AppliedIndex()
				leader.MustPut("k", "v")
				require.NoError(t, os.RemoveAll(n.Config.DataDir))

				// The node loses contact when it has the entry with the removal, and none after it.
				n.Start()
				store := n.Store
				store.GateSync(func() {
					if store.Raft().LastIndex() >= removal {
						n.Isolate()
					}
				})
				require.NoError(t, store.SetClusterID(raftstoretest.ClusterID))
				require.NoError(t, leader.Store.AddNonvoter(t.Context(), n.ID, store.Addr()))
				require.NoError(t, store.DB().WaitPublished(t.Context(), removal))
				bubble.Tick()
				require.False(t, store.Removed())
				n.Stop()
				n.Start()
				require.False(t, n.Store.Removed())

				n.Rejoin()
				testkit.Eventually(t, "the joiner to catch up", n.Store.Readable)
				require.Equal(t, "v", n.MustGet("k"))
				require.False(t, n.Store.Votes())

				require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
				testkit.Until(t, "the real removal", n.Store.Removed)
			})
		})
	}
}

// A node has the role of a snapshot before readers see its state. With its former vote it would be
// ready for a moment.
func TestTheRoleChangesBeforeTheStateIsPublished(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var n *raftstoretest.Node
		votes := make(chan bool, 1)
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.Logger = afterRestore(func() { votes <- n.Store.Votes() })
		})
		leader := c.Leader()
		n = c.Followers()[0]
		n.Isolate()
		leader.MustPut("k", "v") // the leader repeats this message, so it has no configuration
		bubble.Tick()
		require.NoError(t, leader.Store.Demote(t.Context(), n.ID))
		leader.MustPut("k", "w")
		leader.MustPut("k", "x")
		require.NoError(t, leader.Store.CutLog(t.Context()))
		n.Rejoin()
		testkit.Until(t, "the snapshot", func() bool { return len(votes) > 0 })
		require.False(t, <-votes)
	})
}

// A node gets the notification of its removal before it applies an older configuration. The entry
// with the removal never arrives.
func TestAnOldConfigurationDoesNotUndoARemoval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var applies sync.Map // by node id: a channel on which the node waits before it applies
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			id := cfg.NodeID
			cfg.BeforeApply(func() {
				if held, ok := applies.Load(id); ok {
					<-held.(chan struct{})
				}
			})
		})
		leader, n, held := c.Leader(), c.Followers()[0], make(chan struct{})
		applies.Store(n.ID, held)
		require.NoError(t, leader.Store.Demote(t.Context(), n.ID))
		old := leader.Store.AppliedIndex()
		leader.MustPut("k", "v")
		testkit.Until(t, "the commit of the demotion", func() bool { return n.Store.Raft().CommitIndex() >= old })
		n.Isolate()
		require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
		require.NoError(t, n.Store.MarkRemoved())
		close(held)
		require.NoError(t, n.Store.DB().WaitPublished(t.Context(), old))
		bubble.Tick()
		require.True(t, n.Store.Removed())
	})
}
