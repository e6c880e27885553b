package raftstore_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func get(key string) *command.Op { return &command.Op{Kind: command.Op_GET, Key: []byte(key)} }

// A repeated transaction returns what the first one did, on every node, though the values
// are not stored with its response.
func TestARepeatReadsTheFirstValues(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.History = mvcc.History{NoWatermarkDelay: true, Limits: history.Limits{Retention: 10 * time.Second}}
		})
		leader := c.Leader()
		ctx := testkit.Context(t)
		leader.MustPut("a", "before")
		large := strings.Repeat("x", keys.MaxValueLen)
		txn := &command.Txn{Then: []*command.Op{get("a"), raftstoretest.Set("a", large).Then[0], get("a"), get("none")}}
		first, err := leader.Store.Apply(ctx, raftstore.Proposal{
			Command:        txn,
			By:             acl.Unrestricted("test"),
			IdempotencyKey: "key",
		})
		if err != nil || string(first.Results[0].Value) != "before" || string(first.Results[2].Value) != large {
			t.Fatalf("%d results, %v", len(first.GetResults()), err)
		}
		raiseWatermark(t, leader, leader.MustPut("a", "after"))
		for _, n := range c.Nodes {
			again, err := n.Store.Apply(ctx, raftstore.Proposal{
				Command:        txn,
				By:             acl.Unrestricted("test"),
				IdempotencyKey: "key",
				Client:         "elsewhere",
			})
			if err != nil || !proto.Equal(again, first) {
				t.Errorf("%s returns another thing: %v", n.Store.NodeID(), err)
			}
		}
		// When the history does not reach back any more, that is said, and nothing is applied.
		testkit.Eventually(t, "the history to end", func() error {
			time.Sleep(5 * time.Second)
			leader.MustPut("b", "y")
			if err := leader.Store.Raft().Snapshot().Error(); err != nil {
				return err
			}
			_, err := leader.Store.Apply(ctx, raftstore.Proposal{
				Command:        txn,
				By:             acl.Unrestricted("test"),
				IdempotencyKey: "key",
			})
			if !errors.Is(err, mvcc.ErrCompacted) || !strings.Contains(err.Error(), "is not applied again") {
				return errors.New("the history reaches back still")
			}
			return nil
		})
		if got := leader.MustGet("a"); got != "after" {
			t.Errorf("a is %q: applied twice", got[:min(len(got), 10)])
		}
	})
}
