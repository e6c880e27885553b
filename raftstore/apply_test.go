package raftstore_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engineapi"
	"github.com/neogan74/konsul/raftstore/internal/status"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A leader of the first format would refuse the forwarded command.
func TestAStatedNameWithAJoinerNeedsFormat7(t *testing.T) {
	for format, want := range map[uint32]error{logformat.First: raftstore.ErrNotReady, logformat.V7: nil} {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p := raftstore.Own("test", raftstoretest.Set("k", "v"))
				p.StatedName = "می\u200cشود"
				for _, n := range raftstoretest.NewInFormat(t, format, 3).Nodes {
					if _, err := n.Store.Apply(t.Context(), p); !errors.Is(err, want) {
						t.Errorf("%v, want %v", err, want)
					}
				}
			})
		})
	}
}

func TestLimitsAreCheckedBeforeAnythingIsDone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		before := c.Nodes[0].Store.CommitIndex()
		var limit *command.LimitError
		if _, err := c.Nodes[0].Put(strings.Repeat("k", 5000), "v"); !errors.As(err, &limit) {
			t.Errorf("a long key: %v", err)
		}
		if after := c.Nodes[0].Store.CommitIndex(); after != before {
			t.Errorf("the log grew from %d to %d", before, after)
		}
	})
}

func TestQueueIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.QueueDepth = 4 })
		leader := c.Leader()
		ctx := testkit.Context(t)
		c.Delay(time.Millisecond) // all writers arrive before the first response
		var done, refused atomic.Int64
		var wg sync.WaitGroup
		for i := range 64 {
			wg.Go(func() {
				_, err := leader.Store.Apply(ctx, raftstore.Own("test", raftstoretest.Set(fmt.Sprint(i), "v")))
				switch {
				case err == nil:
					done.Add(1)
				case errors.Is(err, raftstore.ErrOverloaded) && raftstore.NotApplied(err):
					refused.Add(1)
				default:
					t.Errorf("unexpected: %v", err)
				}
			})
		}
		wg.Wait()
		if done.Load() == 0 || refused.Load() == 0 {
			t.Errorf("%d applied, %d refused", done.Load(), refused.Load())
		}
		keys, err := engineapi.New(leader.Store, engineapi.Options{}).List("")
		if err != nil || int64(len(keys)) != done.Load() {
			t.Errorf("%d keys for %d writes, %v", len(keys), done.Load(), err)
		}
	})
}

func TestCutOffLeaderDoesNotKnow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old := c.Leader()
		old.MustPut("a", "1")
		old.Isolate()
		_, err := old.Store.Apply(within(t, 5*time.Second), raftstore.Own("test", raftstoretest.Set("a", "2")))
		if !errors.Is(err, raftstore.ErrOutcomeUnknown) || raftstore.NotApplied(err) {
			t.Errorf("a write to a leader that is cut off: %v", err)
		}
		old.Rejoin()
		c.CheckEqual()
	})
}

func TestRefusedIsTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		s := c.Nodes[0].Store
		if s.RefusedAtOnce() {
			t.Error("a proposal under way looks refused")
		}
		c.Nodes[0].Stop()
		for range 100 { // a stopped raft may still queue it: its select is random
			if s.RefusedAtOnce() {
				return
			}
		}
		t.Error("a refused proposal looks like one under way")
	})
}

// A command that exceeds the work limit of one entry is complete when it returns, also
// under an idempotency key.
func TestLargeCommandsAreCompleteOnReturn(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		const keys = 2*command.MaxStoredBytes/command.MaxValueLen + 2
		n := raftstoretest.New(t, 1).Nodes[0]
		apply := func(m proto.Message, idempotencyKey string) *command.Result {
			t.Helper()
			res, err := n.Store.Apply(t.Context(), raftstore.Proposal{
				Command:        m,
				By:             acl.Unrestricted("test"),
				IdempotencyKey: idempotencyKey,
			})
			if err != nil || res.Code != command.Result_OK {
				t.Fatal(res, err)
			}
			return res
		}
		apply(&command.SessionCreate{Id: "s"}, "")
		value := make([]byte, command.MaxValueLen)
		for i := range keys {
			apply(&command.Txn{
				Then: []*command.Op{{Kind: command.Op_ACQUIRE, Key: fmt.Append(nil, i), Value: value, Session: "s"}},
			}, "")
		}
		before := n.Store.Raft().LastIndex()
		res := apply(&command.SessionDestroy{Id: "s"}, "once")
		if entries := n.Store.Raft().LastIndex() - before; res.More || entries < 3 {
			t.Fatalf("%v, after %d entries", res, entries)
		}
		apply(&command.SessionCreate{Id: "other"}, "")
		for i := range keys { // refused if it is still held
			apply(&command.Txn{
				Then: []*command.Op{{Kind: command.Op_ACQUIRE, Key: fmt.Append(nil, i), Session: "other"}},
			}, "")
		}
		if again := apply(&command.SessionDestroy{Id: "s"}, "once"); again.More {
			t.Fatal(again)
		}
	})
}

// A command that a member forwards may be of a later version, or invalid. Once in the log it
// would end every node, at every start.
func TestTheLeaderLogsNothingThatCannotBeApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const apply = 1 // the method's number
		log := &testkit.Log{}
		c := raftstoretest.New(t, 2, func(_ int, cfg *raftstore.Config) {
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Debug})
		})
		leader, follower := c.Leader(), c.Followers()[0]
		encode := func(typ command.Type, m proto.Message) []byte {
			b, err := command.Encode(&command.Header{Operator: true}, typ, m)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		put := encode(command.Type_TYPE_TXN, raftstoretest.Set("k", "v"))
		newerField := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
		refused := map[string][]byte{
			"a field of a later version": append(put[:len(put):len(put)], newerField...),
			"an operation that is not known": encode(command.Type_TYPE_TXN, &command.Txn{
				Then: []*command.Op{{Kind: 77, Key: []byte("k")}},
			}),
			"an entry that is not known": {command.FormatV1, 99, 0},
			"a key that is too long": encode(command.Type_TYPE_TXN,
				raftstoretest.Set(string(make([]byte, command.MaxKeyLen+1)), "")),
			"a format": encode(command.Type_TYPE_FORMAT_RAISE,
				&command.FormatRaise{Format: logformat.Newest}),
			"no identity": {command.FormatV1, byte(command.Type_TYPE_TXN), 0},
			"nothing":     {},
		}
		for name, body := range refused {
			before := leader.Store.CommitIndex()
			id := strings.ReplaceAll(name, " ", "-")
			_, err := follower.Store.PeerClient().Call(peer.WithOrigin(t.Context(), fair.System, id),
				leader.Store.NodeID(), leader.Store.Addr(), apply, body)
			var remote *peer.Error
			if !errors.As(err, &remote) || !errors.Is(status.Decode(remote), raftstore.ErrNotReady) {
				t.Errorf("%s: %v", name, err)
			}
			if after := leader.Store.CommitIndex(); after != before {
				t.Errorf("%s: the log grew from %d to %d", name, before, after)
			}
			if len(log.Lines("request_id="+id)) == 0 {
				t.Errorf("%s: the leader's log has no line with the id of the request", name)
			}
		}
		peers := follower.Store.PeerClient()
		if _, err := peers.Call(t.Context(), leader.Store.NodeID(), leader.Store.Addr(), apply, put); err != nil {
			t.Errorf("a put: %v", err)
		}
		c.CheckEqual()
	})
}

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

// A compaction has all versions of a key in memory, so their size must have a bound.
func TestTheVersionsOfOneKeyAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const versions = 10 // of the value below, in the bound
		value := strings.Repeat("v", 4000)
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			cfg.History.KeyMemory = versions * int64(len(value))
		}).Leader()
		db := n.Store.DB()

		// Many keys with the same bytes are not hot.
		for i := range 3 * versions {
			n.MustPut(strings.Repeat("k", i+1), value)
		}
		require.Less(t, db.NeededWatermark(), db.Published()-versions)

		// A steady writer is not refused, and Badger keeps between half of the bound and all.
		for i := range 3 * versions {
			last := n.MustPut("hot", value)
			time.Sleep(time.Second)
			if i > 2*versions {
				require.InDelta(t, versions*3/4, last-db.Watermark(), versions/2)
			}
		}

		history, err := db.History().Report()
		require.NoError(t, err)
		require.Zero(t, history.Oldest, "a hot key does not shorten the history")

		// An open view prevents that. Then only the hot key is refused.
		view, err := db.View()
		require.NoError(t, err)
		for range versions + 1 {
			_, err = n.Put("hot", value)
			if err != nil {
				break
			}
			time.Sleep(time.Second)
		}
		for i := 0; err == nil && i < versions/2; i++ {
			_, err = n.Put("hot", value)
		}
		require.ErrorIs(t, err, raftstore.ErrOverloaded)
		n.MustPut("other", value)

		view.Close()
		time.Sleep(2 * time.Second)
		n.MustPut("hot", value)
	})
}

func TestMembersWithDifferentQuotasAgree(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) { cfg.RegistryQuota = uint64(i+1) * 500 })
		c.Leader()
		for i, want := range []command.Result_Code{command.Result_REGISTRY_FULL, command.Result_OK} {
			res, err := c.Nodes[i].Store.Apply(t.Context(),
				raftstore.Own("test", &record.Service{Name: "web", Id: "1"}))
			if err != nil || res.Code != want {
				t.Errorf("through node %d: %v (%v), want %v", i, res, err, want)
			}
		}
		c.CheckEqual()
	})
}

// A leader sends entries while it writes them, but commits none that it has not
// written, however many others have.
func TestNothingIsCommittedBeforeTheLeaderHasIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader := c.Leader()
		leader.MustPut("key", "before")
		open := make(chan struct{})
		leader.Store.GateSync(func() { <-open })
		last := leader.Store.Raft().LastIndex()
		done := make(chan error, 1)
		go func() {
			_, err := leader.Put("key", "after")
			done <- err
		}()
		for _, n := range c.Followers() {
			testkit.Eventually(t, "the entry on the follower", func() error {
				if got := n.Store.Raft().LastIndex(); got <= last {
					return fmt.Errorf("%s has entries up to %d only", n.ID, got)
				}
				return nil
			})
		}
		// Both followers have acknowledged it by the time that another message after it
		// was acknowledged, which a read needs.
		if got := leader.MustGet("key"); got != "before" {
			t.Errorf("it reads %q, which it has not written", got)
		}
		if got := leader.Store.CommitIndex(); got > last {
			t.Errorf("it committed %d, and has written up to %d", got, last)
		}
		select {
		case err := <-done:
			t.Errorf("the write was acknowledged (%v)", err)
		default:
		}
		close(open)
		if err := <-done; err != nil {
			t.Errorf("then it was written: %v", err)
		}
		for _, n := range c.Nodes {
			if got := n.MustGet("key"); got != "after" {
				t.Errorf("%s reads %q", n.ID, got)
			}
		}
		c.CheckEqual()
	})
}
