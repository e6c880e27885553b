package raftstore_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engine"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
			wg.Add(1)
			go func() {
				defer wg.Done()
				_, err := leader.Store.Apply(ctx, raftstore.Own("test", raftstoretest.Set(fmt.Sprint(i), "v")))
				switch {
				case err == nil:
					done.Add(1)
				case errors.Is(err, raftstore.ErrOverloaded) && raftstore.NotApplied(err):
					refused.Add(1)
				default:
					t.Errorf("unexpected: %v", err)
				}
			}()
		}
		wg.Wait()
		if done.Load() == 0 || refused.Load() == 0 {
			t.Errorf("%d applied, %d refused", done.Load(), refused.Load())
		}
		keys, err := engine.New(leader.Store, engine.Options{}).List("")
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
