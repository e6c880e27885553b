package raftstore_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Contenders on all nodes get a lock one at a time and in order, also from a new leader.
func TestLockQueueOutlivesTheLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const contenders = 6
		c, key, ctx := raftstoretest.New(t, 3), []byte("job"), testkit.Context(t)
		apply := func(m proto.Message) *command.Result {
			res, err := c.Leader().Store.Apply(ctx, raftstore.Own("test", m))
			if err != nil {
				t.Fatal(err)
			}
			return res
		}
		lock := func(kind command.Op_Kind, session int) *command.Result {
			return apply(&command.Txn{Then: []*command.Op{{Kind: kind, Key: key, Session: fmt.Sprint(session)}}})
		}
		for i := range contenders + 1 {
			apply(&command.SessionCreate{Id: fmt.Sprint(i)})
		}
		lock(command.Op_ACQUIRE, 0)
		turns := make(chan int, contenders)
		for i := contenders; i > 0; i-- {
			go func() {
				for turn := false; !turn && ctx.Err() == nil; {
					turn, _ = c.Nodes[i%3].Store.AwaitLock(ctx, key, fmt.Sprint(i))
				}
				turns <- i
			}()
		}
		queued := func() bool { return c.Leader().Store.LockWaiters(key) == contenders }
		testkit.Until(t, "all contenders", queued)
		old := c.Leader()
		c.MoveTo(c.Followers()[0])
		testkit.Until(t, "all contenders at the new leader", func() bool {
			return queued() && old.Store.LockWaiters(key) == 0
		})

		applied := lock(command.Op_ACQUIRE, 1)
		state, err := old.Store.ReadLock(ctx, raftstore.Linearizable, key, "1")
		if err != nil || applied.Code != command.Result_LOCK_HELD ||
			!proto.Equal(state.Refusal(new(acl.Identity)), applied) {
			t.Errorf("read %v, %v; applied %v", state.Refusal(new(acl.Identity)), err, applied)
		}
		for i := 1; i <= contenders; i++ {
			lock(command.Op_RELEASE, i-1)
			if got := <-turns; got != i || lock(command.Op_ACQUIRE, i).Code != command.Result_OK || len(turns) > 0 {
				t.Fatalf("turn %d went to %d and %d others", i, got, len(turns))
			}
		}
	})
}
