package raftstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
			cfg.Heartbeat, cfg.Election, cfg.LeaderLease = 20*time.Second, 20*time.Second, 20*time.Second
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
