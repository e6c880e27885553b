package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// walls refuses connections between nodes, by who dials whom.
type walls struct {
	mu    sync.Mutex
	up    map[[2]string]bool // from node, to address
	conns map[[2]string][]net.Conn
}

func (w *walls) wrap(from string) func(net.Conn, string) (net.Conn, error) {
	return func(c net.Conn, to string) (net.Conn, error) {
		if to == "" {
			return c, nil
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		k := [2]string{from, to}
		if w.up[k] {
			return nil, errors.New("wall")
		}
		w.conns[k] = append(w.conns[k], c)
		return c, nil
	}
}

func (w *walls) set(up bool, from, to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	k := [2]string{from, to}
	w.up[k] = up
	for _, c := range w.conns[k] {
		if up {
			_ = c.Close()
		}
	}
}

// A leader that was deposed while a follower's request waited asks the new leader, and responds
// with its own log's term of that index and its own old term. The follower, which has the same
// entry of the deposed leader, takes it for committed.
func TestADeposedLeaderDoesNotVouchForItsLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &walls{up: map[[2]string]bool{}, conns: map[[2]string][]net.Conn{}}
		var nodes []*raftstore.Store
		var servers []raftstore.Server
		for i, id := range []string{"n1", "n2", "n3", "n4"} {
			cfg := raftstoretest.Config(t, id)
			cfg.Wrap = w.wrap(id)
			cfg.BindAddr = bubble.Addr(t)
			switch i {
			case 0: // it does not look at the clock while it is "paused"
				cfg.Heartbeat, cfg.Election = 10*time.Second, 10*time.Second
			case 3: // it has long timeouts
				cfg.Heartbeat, cfg.Election = 20*time.Second, 20*time.Second
			}
			cfg.Registerer = prometheus.NewRegistry()
			s, err := raftstore.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = s.Close() }) // before its directory goes: an election without it ends the process
			nodes = append(nodes, s)
			servers = append(servers, raftstore.Server{ID: id, Address: s.Addr(), Voter: i != 3}) // n4 has no vote
		}
		n1, n2, n3, n4 := nodes[0], nodes[1], nodes[2], nodes[3]
		ctx := testkit.Context(t)
		if err := n4.SetClusterID(raftstoretest.ClusterID); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes[:3] {
			if err := n.Bootstrap(raftstoretest.ClusterID, logformat.Newest, servers); err != nil {
				t.Fatal(err)
			}
		}
		put := func(n *raftstore.Store, v string) uint64 {
			t.Helper()
			res, err := n.Apply(ctx, raftstore.Own("test", raftstoretest.Set("k", v)))
			if err != nil {
				t.Fatal(err)
			}
			return res.Index
		}
		testkit.Until(t, "a leader", func() bool { return n2.IsLeader() || n3.IsLeader() })
		for _, n := range []*raftstore.Store{n2, n3} {
			if n.IsLeader() {
				_ = n.Transfer(ctx, "n1")
			}
		}
		testkit.Until(t, "n1 leads", n1.IsLeader)
		base := put(n1, "old")
		testkit.Until(t, "all have it", func() bool {
			for _, n := range nodes {
				if n.AppliedIndex() < base {
					return false
				}
			}
			return true
		})
		oldTerm := n1.Term()

		// {n1, n4} | {n2, n3}
		wall := func(up bool, a, b *raftstore.Store) {
			w.set(up, a.NodeID(), b.Addr())
			w.set(up, b.NodeID(), a.Addr())
		}
		for _, a := range []*raftstore.Store{n1, n4} {
			for _, b := range []*raftstore.Store{n2, n3} {
				wall(true, a, b)
			}
		}
		// A batch of n1's that only n4 gets.
		data, err := command.Encode(&command.Header{Operator: true}, command.Type_TYPE_TXN,
			raftstoretest.Set("k", "never committed"))
		if err != nil {
			t.Fatal(err)
		}
		for range 8 {
			n1.Raft().Apply(data, 0)
		}
		testkit.Until(t, "n4 has n1's entries", func() bool { return n4.TermOf(base+8) == oldTerm })
		testkit.Until(t, "a new leader", func() bool { return n2.IsLeader() || n3.IsLeader() })
		next := n2
		if n3.IsLeader() {
			next = n3
		}
		index := put(next, "new")
		if index > base+8 {
			t.Fatalf("the new leader is at %d, n1's entries end at %d", index, base+8)
		}
		if !n1.IsLeader() {
			t.Fatal("n1 has stepped down: shows nothing")
		}

		// A round is in progress at n1; n4's request waits for the next.
		go n1.ReadIndex(ctx)
		time.Sleep(300 * time.Millisecond)
		got := make(chan uint64, 1)
		go func() {
			i, err := n4.ReadIndex(ctx)
			t.Log("n4's read index:", i, err)
			got <- i
		}()
		time.Sleep(300 * time.Millisecond)
		// n1 cannot truncate its log for the moment, and gets a message of the new leader.
		n1.SetDiskFull(true)
		wall(false, n1, n2)
		wall(false, n1, n3)
		select {
		case <-got:
		case <-ctx.Done():
			t.Fatal("no response")
		}
		time.Sleep(500 * time.Millisecond)
		t.Logf("committed at %d (term %d); n4: term %d, its entry there is of term %d, applied %d",
			index, next.Term(), n4.Term(), n4.TermOf(index), n4.AppliedIndex())
		v, err := n4.DB().View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		kv, err := v.KV([]byte("k"))
		if err != nil {
			t.Fatal(err)
		}
		if string(kv.Value) == "never committed" {
			t.Errorf("n4 applied an entry that was never committed: %q at index %d", kv.Value, v.Index())
		}
	})
}

// A deposed leader has more uncommitted entries than the new one has written since, and the
// new leaders have only a snapshot of the point where the two logs diverge.
func TestADeposedLeaderWithALongTailCatchesUp(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 1 })
		old := c.Leader()
		base := old.MustPut("k", "v")
		c.CheckEqual()

		old.Isolate()
		const tail = 100
		data, err := command.Encode(&command.Header{Operator: true}, command.Type_TYPE_TXN,
			raftstoretest.Set("k", "never committed"))
		if err != nil {
			t.Fatal(err)
		}
		for range tail {
			old.Store.Raft().Apply(data, 0)
		}
		for i := range 12 { // several segments of the log: what is removed of the last one can still be read
			c.Leader(old).MustPut("k", fmt.Sprint(i, strings.Repeat("x", 200<<10)))
		}
		// The message that waits for the deposed one still has that point; the next leader's has
		// not.
		next := c.Leader(old)
		last := c.Nodes[slices.IndexFunc(c.Nodes, func(n *raftstoretest.Node) bool { return n != old && n != next })]
		for _, n := range []*raftstoretest.Node{next, last} {
			testkit.Eventually(t, "the node to be ready", func() error { return n.Store.Ready(within(t, time.Second)) })
			if err := n.Store.TakeSnapshot(testkit.Context(t)); err != nil {
				t.Fatal(err)
			}
		}
		first, index := last.Store.FirstLogIndex(), last.Store.SnapshotIndex()
		if first <= base || index >= base+tail || last.Store.TermOf(base) != 0 || old.Store.TermOf(base+tail) == 0 {
			t.Fatalf("shows nothing: the logs part at %d, one goes on from %d with a snapshot at %d, the other to %d",
				base, first, index, base+tail)
		}
		c.MoveTo(last)

		old.Rejoin()
		c.CheckEqual()
		next.Stop() // now nothing is committed without the deposed one
		again := func(value string) {
			t.Helper()
			testkit.Eventually(t, "a write", func() error {
				_, err := last.Put("k", value)
				return err
			})
			c.CheckEqual()
		}
		again("w")
		old.Stop()
		old.Start()
		again("x")
	})
}

// A paused leader resumes: acknowledgements of heartbeats sent before the pause are in its
// sockets, and the others have elected another leader, which has accepted a write. Such an
// acknowledgement must not confirm a read that begins now. raft.VerifyLeader accepts it: a
// mutation in test/fault/mutations shows that this situation occurs here.
func TestOldAcknowledgementsDoNotConfirmARead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		value, err := readAfterPause(t)
		if err == nil {
			t.Fatalf("a deposed leader answered a linearizable read with %q", value)
		}
		if !errors.Is(err, raftstore.ErrNotReady) && !errors.Is(err, raftstore.ErrNotLeader) &&
			!errors.Is(err, raftstore.ErrNoLeader) {
			t.Fatalf("unexpected error: %v", err)
		}
	})
}

// readAfterPause returns what the paused leader reads of a key that was "old"
// before the pause and is "new" at the other nodes.
func readAfterPause(t *testing.T) (string, error) {
	t.Helper()
	c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
		if i == 0 { // it does not look at the clock during the "pause"
			cfg.Heartbeat, cfg.Election = 20*time.Second, 20*time.Second
			cfg.ElectionWait = time.Millisecond
		}
	})
	old := c.Nodes[0]
	c.MoveTo(old)
	old.MustPut("k", "old")

	held, release := make(chan string, 8), make(chan struct{})
	old.Store.HoldHeartbeats(func(peer string) {
		held <- peer
		<-release
	})
	// Both followers have acknowledged a heartbeat, and the leader does not know it yet.
	for seen := map[string]bool{}; len(seen) < 2; {
		select {
		case peer := <-held:
			seen[peer] = true
		case <-time.After(testkit.Timeout):
			t.Fatal("no heartbeat")
		}
	}
	old.Isolate()
	c.Leader(old).MustPut("k", "new")
	if !old.Store.IsLeader() {
		t.Fatal("the paused leader has stepped down: the test shows nothing")
	}

	type response struct {
		value string
		err   error
	}
	got := make(chan response, 1)
	before := old.Store.RoundsBegun()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	go func() {
		v, err := getWith(ctx, old, "k")
		got <- response{v, err}
	}()
	// The read has begun once a verification is waiting for a vote; only then the
	// old acknowledgements arrive. A read that skips the verification has already returned.
	testkit.Eventually(t, "the read to begin", func() error {
		if old.Store.RoundsBegun() == before && len(got) == 0 {
			return errors.New("the read has not begun")
		}
		return nil
	})
	bubble.Tick()
	close(release)
	old.Store.HoldHeartbeats(nil)
	a := <-got
	old.Rejoin()
	testkit.Eventually(t, "the old leader to step down", func() error { // or it would try to hand over what it has lost
		if old.Store.IsLeader() {
			return errors.New("it has not detected its deposition")
		}
		return nil
	})
	old.Stop() // before the others: it is slow to notice when it is alone
	return a.value, a.err
}

func getWith(ctx context.Context, n *raftstoretest.Node, key string) (string, error) {
	v, _, err := n.Store.View(ctx, raftstore.ReadOptions{})
	if err != nil {
		return "", err
	}
	defer v.Close()
	kv, err := v.KV([]byte(key))
	if err != nil {
		return "", err
	}
	return string(kv.Value), nil
}
