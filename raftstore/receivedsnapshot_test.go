package raftstore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A follower refuses a snapshot whose records no state machine can continue from, keeps its
// state, and accepts the next one.
func TestAFollowerRefusesASnapshotOfNonsense(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		logs := map[string]*testkit.Log{}
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			j := &testkit.Log{}
			logs[fmt.Sprint("n", i+1)] = j
			cfg.TrailingLogs = 2
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: j, Level: hclog.Info})
		})
		out := c.Followers()[0]
		others := slices.DeleteFunc(c.Up(), func(n *raftstoretest.Node) bool { return n == out })
		lead := c.Leader()
		snapshot := func() {
			t.Helper()
			for _, n := range others {
				n.MustGet("k") // it has applied every write
				if err := n.Store.TakeSnapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, command := range fsmtest.Fixture() {
			if _, err := lead.Store.Apply(t.Context(), raftstore.Proposal{Command: command.Message, By: acl.Unrestricted("test"), IdempotencyKey: command.Key}); err != nil {
				t.Fatal(err)
			}
		}
		before := lead.MustPut("k", "before")
		testkit.Eventually(t, "the follower to catch up", func() error {
			if got := out.Store.AppliedIndex(); got < before {
				return fmt.Errorf("applied %d of %d", got, before)
			}
			return nil
		})
		out.Isolate()
		for range 20 {
			lead.MustPut("k", strings.Repeat("v", 200_000))
		}
		snapshot()
		f := fsmtest.ReadFile(t, raftstoretest.Save(t, lead, 0).File)
		for _, forgery := range fsmtest.Forgeries() {
			if forgery.Name == "a session of 2^50 keys" {
				forgery.Do(t, f)
			}
		}
		for _, n := range others {
			if err := n.Store.InsertSnapshot(f.Bytes()); err != nil {
				t.Fatal(err)
			}
		}
		out.Rejoin()
		testkit.Eventually(t, "the refusal", func() error {
			if len(logs[out.ID].Lines("this node keeps its state")) == 0 {
				return fmt.Errorf("%s has refused nothing; it applied %d", out.ID, out.Store.AppliedIndex())
			}
			return nil
		})
		if got := out.Store.AppliedIndex(); got >= lead.Store.SnapshotIndex() {
			t.Errorf("after the refusal %d is applied, the snapshot is of %d", got, lead.Store.SnapshotIndex())
		}
		if _, err := out.Get("k", raftstore.ReadOptions{Consistency: raftstore.Stale}); err != nil {
			t.Errorf("after the refusal the state cannot be read: %v", err)
		}
		last := lead.MustPut("k", "after")
		snapshot()
		testkit.Eventually(t, "the next snapshot", func() error {
			if got := out.Store.AppliedIndex(); got < last {
				return fmt.Errorf("applied %d of %d", got, last)
			}
			return nil
		})
		c.CheckEqual()
	})
}
