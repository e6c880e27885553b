package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func joiner(t *testing.T, id, clusterID string) *raftstoretest.Node {
	t.Helper()
	cfg := raftstoretest.Config(t, id)
	n := raftstoretest.Start(t, cfg)
	if err := n.Store.SetClusterID(clusterID); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestJoinPromoteRemove(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")
		n := joiner(t, "n4", raftstoretest.ClusterID)
		ctx := testkit.Context(t)
		leader := c.Leader()
		if err := leader.Store.AddNonvoter(ctx, n.ID, n.Store.Addr()); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the new node to be ready", func() error { return n.Store.Ready(ctx) })
		if err := leader.Store.Promote(ctx, n.ID); err != nil {
			t.Fatal(err)
		}
		n.MustPut("b", "2")
		if got := n.MustGet("a"); got != "1" {
			t.Fatalf("the new node read %q", got)
		}
		if n.Store.Removed() {
			t.Fatal("a node that has joined takes itself for removed")
		}
		if err := leader.Store.RemoveServer(ctx, n.ID); err != nil {
			t.Fatal(err)
		}
		wantRemoved(t, n)
		staleRead := raftstore.ReadOptions{Consistency: raftstore.Stale}
		if got, err := n.Get("b", staleRead); !errors.Is(err, raftstore.ErrRemoved) {
			t.Errorf("a stale read of a removed node: %q, %v", got, err)
		}
		n.Stop()
		n.Start()
		wantRemoved(t, n)
	})
}

func wantRemoved(t *testing.T, n *raftstoretest.Node) {
	t.Helper()
	testkit.Eventually(t, "the node to report its removal", func() error {
		_, err := n.Store.ReadIndex(within(t, time.Second))
		if !errors.Is(err, raftstore.ErrRemoved) {
			return errors.Join(errors.New("a removed node does not say so"), err)
		}
		return nil
	})
	if _, err := n.Put("x", "y"); !errors.Is(err, raftstore.ErrRemoved) {
		t.Errorf("a write on a removed node: %v", err)
	}
}

// A node that is away while it is removed gets no message about it: the others do not talk to
// it any more. It has to ask.
func TestRemovedWhileAway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		away := c.Followers()[0]
		away.Isolate()
		if err := c.Leader(away).Store.RemoveServer(testkit.Context(t), away.ID); err != nil {
			t.Fatal(err)
		}
		away.Rejoin()
		wantRemoved(t, away)
	})
}

func TestLeaderRemovesItself(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old := c.Leader()
		if err := old.Store.RemoveServer(testkit.Context(t), old.ID); err != nil {
			t.Fatal(err)
		}
		wantRemoved(t, old)
		c.Leader(old).MustPut("a", "1")
	})
}

func TestForeignNodeIsKeptOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := joiner(t, "non-member", "another-cluster")
		leader := c.Leader()
		if err := leader.Store.AddNonvoter(testkit.Context(t), n.ID, n.Store.Addr()); err != nil {
			t.Fatal(err)
		}
		leader.MustPut("a", "1")
		time.Sleep(time.Second) // many heartbeats
		if got := n.Store.Term(); got != 0 {
			t.Fatalf("a node of another cluster took term %d", got)
		}
	})
}

func TestFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")

		// On a follower.
		n := c.Followers()[0]
		n.Store.SetDiskFull(true)
		if _, err := n.Put("a", "2"); !errors.Is(err, raftstore.ErrDiskFull) || !raftstore.NotApplied(err) {
			t.Errorf("a write on it: %v", err)
		}
		c.Leader().MustPut("a", "3")
		if got := c.Leader().MustGet("a"); got != "3" {
			t.Errorf("the leader read %q", got)
		}
		if _, err := n.Get("a", raftstore.ReadOptions{}); !errors.Is(err, raftstore.ErrDiskFull) {
			t.Errorf("a linearizable read on it: %v", err)
		}
		n.Store.SetDiskFull(false)
		if got := n.MustGet("a"); got != "3" {
			t.Errorf("afterwards it read %q", got)
		}

		// On the leader.
		old := c.Leader()
		old.Store.SetDiskFull(true)
		c.Leader(old).MustPut("a", "4")
		if old.Store.IsLeader() {
			t.Error("it leads still")
		}
		old.Store.SetDiskFull(false)
		if got := old.MustGet("a"); got != "4" {
			t.Errorf("afterwards it read %q", got)
		}
		c.CheckEqual()
	})
}

func TestStaleness(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")
		c.CheckEqual()
		stale := raftstore.ReadOptions{Consistency: raftstore.Stale}
		for _, n := range c.Nodes {
			testkit.Eventually(t, "a fresh read", func() error {
				v, info, err := n.Store.View(within(t, time.Second), stale)
				if err != nil {
					return err
				}
				v.Close()
				if info.Staleness < 0 || info.Staleness > time.Second {
					return fmt.Errorf("%s says it is %s stale", n.ID, info.Staleness)
				}
				return nil
			})
		}
		away := c.Followers()[0]
		away.Isolate()
		testkit.Eventually(t, "a stale read", func() error {
			v, info, err := away.Store.View(within(t, time.Second), stale)
			if err != nil {
				return err
			}
			v.Close()
			if info.Staleness < 300*time.Millisecond {
				return fmt.Errorf("only %s stale", info.Staleness)
			}
			return nil
		})
		stale.MaxStale = 200 * time.Millisecond
		if _, _, err := away.Store.View(within(t, 300*time.Millisecond), stale); err == nil {
			t.Error("it read beyond its bound")
		}
	})
}

// A follower that lags by thousands of entries still gets the newest commit index.
func TestWhatWasNotReceivedIsNotFresh(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Start(t, raftstoretest.Config(t, "alone"))
		n.Store.LeaderReported(100)
		if got := n.Store.Staleness(); got >= 0 {
			t.Errorf("without any entry it says it is %s stale", got)
		}
	})
}

// A paused follower resumes with old messages that look new. Reads are bounded by the
// follower's own requests.
func TestABoundedReadProvesItsBound(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")
		c.CheckEqual()
		n := c.Followers()[0]
		bounded := raftstore.ReadOptions{Consistency: raftstore.Stale, MaxStale: time.Hour}
		testkit.Eventually(t, "a bounded read", func() error { // the round confirms the bound for the reads that follow
			_, err := n.Get("a", bounded)
			return err
		})
		n.Isolate()
		if got, err := n.Get("a", bounded); err != nil || got != "1" {
			t.Errorf("within an hour of the proof it read %q, %v", got, err)
		}
		bubble.Tick() // the proof ages
		bounded.MaxStale = time.Nanosecond
		n.Store.LeaderReported(n.Store.CommitIndex())
		if v, _, err := n.Store.View(within(t, 300*time.Millisecond), bounded); err == nil {
			v.Close()
			t.Error("it took the leader's word for its own proof")
		}
	})
}

// A node that has never had a leader has no last contact: 0 would be a perfect one.
func TestNoLastContactBeforeTheFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const name = "konsul_raft_last_contact_seconds"
		n := raftstoretest.Start(t, raftstoretest.Config(t, "alone"))
		if metrics(t, n)[name] {
			t.Error("there is a last contact before the first")
		}
		members := []raftstore.Server{{ID: "alone", Address: n.Store.Addr(), Voter: true}}
		if err := n.Store.Bootstrap("c", logformat.Newest, members); err != nil {
			t.Fatal(err)
		}
		n.MustPut("a", "1")
		if !metrics(t, n)[name] {
			t.Error("the leader has no last contact")
		}
	})
}

// metrics returns the names of a node's metrics.
func metrics(t *testing.T, n *raftstoretest.Node) map[string]bool {
	t.Helper()
	families, err := n.Reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	have := map[string]bool{}
	for _, f := range families {
		have[f.GetName()] = true
	}
	return have
}

func TestMetrics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Leader().MustPut("a", "1")
		c.Leader().MustGet("a")
		have := metrics(t, c.Leader())
		for _, name := range []string{
			"konsul_raft_state", "konsul_raft_term", "konsul_raft_commit_index", "konsul_raft_applied_index",
			"konsul_raft_log_append_seconds", "konsul_raft_proposals_total", "konsul_raft_read_rounds_total",
			"konsul_raft_last_contact_seconds", "konsul_raft_peer_contact_seconds", "konsul_raft_leader_changes_total",
		} {
			if !have[name] {
				t.Errorf("no metric %s", name)
			}
		}
	})
}

// A removed node that is added again, and gets this by a snapshot, is a member again.
func TestAddedAgainBySnapshot(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 2 })
		lead := c.Leader()
		out := c.Followers()[0]
		ctx := testkit.Context(t)
		addr := out.Store.Addr()
		if err := lead.Store.RemoveServer(ctx, out.ID); err != nil {
			t.Fatal(err)
		}
		if err := out.Store.MarkRemoved(); err != nil { // as the leader tells it
			t.Fatal(err)
		}
		out.Isolate()
		if err := lead.Store.AddNonvoter(ctx, out.ID, addr); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			lead.MustPut("k", strings.Repeat("v", 200_000))
		}
		if err := lead.Store.TakeSnapshot(ctx); err != nil {
			t.Fatal(err)
		}
		index := lead.MustPut("k", "w")
		t.Log("the leader's log begins at", lead.Store.FirstLogIndex(),
			"the node's ends at", out.Store.Raft().LastIndex())
		out.Rejoin()
		testkit.Until(t, "the node to catch up", func() bool { return out.Store.AppliedIndex() >= index })
		time.Sleep(3 * time.Second)
		if out.Store.Removed() {
			t.Error("it has everything, is in the configuration, and says that it was removed")
		}
	})
}

// staleDNS is a network in which some addresses lead to other addresses.
type staleDNS struct {
	bubble.Network
	records sync.Map
}

func (n *staleDNS) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if other, ok := n.records.Load(addr); ok {
		addr = other.(string)
	}
	return n.Network.DialContext(ctx, network, addr)
}

// For one follower, the leader's address leads to the other follower, and then to itself.
func TestAConnectionToTheWrongNodeIsNotKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var dns [3]staleDNS
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) { cfg.Network = &dns[i] })
		n, leader := c.Nodes[0], c.Nodes[1]
		c.MoveTo(leader)
		for _, wrong := range []*raftstoretest.Node{c.Nodes[2], n} {
			dns[0].records.Store(leader.Store.Addr(), wrong.Store.Addr())
			n.Isolate() // closes its connections
			n.Rejoin()
			require.Error(t, n.Store.Ready(within(t, time.Second)))

			dns[0].records.Clear()
			n.MustPut("k", wrong.ID)
			require.Equal(t, wrong.ID, n.MustGet("k"))
		}
	})
}
