package raftstore_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

var flooder, app = fair.Tenant{Group: "flooder"}, fair.Tenant{Group: "app"}

// beginPut returns when the write has ended or waits.
func beginPut(ctx context.Context, tenant fair.Tenant, n *raftstoretest.Node, key, value string) <-chan proposed {
	done := make(chan proposed, 1)
	go func() {
		res, err := n.Store.Apply(ctx, raftstore.Proposal{
			Command: raftstoretest.Set(key, value),
			By:      acl.Unrestricted("test"),
			Tenant:  tenant,
		})
		done <- proposed{res.GetIndex(), err}
	}()
	bubble.Tick()
	return done
}

// Another token's write and the node's own enter a full queue, and are in the next batch.
func TestAFloodOfWritesIsPreempted(t *testing.T) {
	for _, through := range []string{"leader", "follower"} {
		bubble.Run(t, through, func(t *testing.T) {
			const depth, batch = 12, 3
			c := raftstoretest.New(t, 2, func(_ int, cfg *raftstore.Config) {
				cfg.QueueDepth = depth
				cfg.MaxAppendEntries = batch + 4
			})
			h := hold(t, c)
			n := h.Node
			if through == "follower" {
				n = c.Followers()[0]
			}
			var flood []<-chan proposed
			for i := range depth {
				flood = append(flood, beginPut(testkit.Context(t), flooder, n, fmt.Sprint("flood", i), "v"))
			}
			others := []<-chan proposed{
				beginPut(testkit.Context(t), app, n, "app", "v"),
				beginPut(testkit.Context(t), fair.System, n, "own", "v"),
			}
			h.release()
			first := <-h.all[0]
			for _, done := range others {
				got := <-done
				require.NoError(t, got.err)
				require.LessOrEqual(t, got.index, first.index+batch)
			}
			for i, done := range flood {
				got := <-done
				if i < depth-1-len(others) {
					require.NoError(t, got.err)
					continue
				}
				require.ErrorIs(t, got.err, raftstore.ErrOverloaded)
				require.Empty(t, n.MustGet(fmt.Sprint("flood", i)))
			}
			bubble.Tick()
			require.Zero(t, h.Store.Proposals())
		})
	}
}

func TestLargeWritesWaitAtTheFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		h := hold(t, c)
		follower := c.Followers()[0]
		ctx, cancel := context.WithTimeout(testkit.Context(t), 400*time.Millisecond)
		defer cancel()
		value := strings.Repeat("v", 500<<10)
		for range 17 {
			beginPut(ctx, flooder, follower, "flood", value)
		}
		small := beginPut(testkit.Context(t), app, follower, "app", "v")
		require.EqualValues(t, 1+16+1, h.Store.Proposals())
		time.Sleep(400 * time.Millisecond) // the flood expires, so the test need not apply it
		h.release()
		require.NoError(t, (<-small).err)
	})
}

func TestAFloodOfContendersYieldsToOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slots = 5
		c := raftstoretest.New(t, 2)
		leader, follower := c.Leader().Store, c.Followers()[0].Store
		leader.LimitContenders(slots)
		for _, id := range []string{"holder", "flooder", "app"} {
			_, err := follower.Apply(t.Context(), raftstore.Own("test", &command.SessionCreate{Id: id}))
			require.NoError(t, err)
			acquire := &command.Op{Kind: command.Op_ACQUIRE, Key: []byte(id), Session: "holder"}
			_, err = follower.Apply(t.Context(), raftstore.Own("test", &command.Txn{Then: []*command.Op{acquire}}))
			require.NoError(t, err)
		}
		ended := make(chan error, slots+2)
		contend := func(name string) {
			ctx := fair.NewContext(testkit.Context(t), fair.Tenant{Group: name})
			go func() {
				_, err := follower.AwaitLock(ctx, []byte(name), name)
				ended <- err
			}()
			bubble.Tick()
		}
		for range slots + 1 {
			contend("flooder")
		}
		require.ErrorIs(t, <-ended, raftstore.ErrOverloaded)
		require.Equal(t, slots, leader.LockWaiters([]byte("flooder")))
		contend("app")
		require.ErrorIs(t, <-ended, raftstore.ErrOverloaded)
		require.Empty(t, ended)
		require.Equal(t, 1, leader.LockWaiters([]byte("app")))
		require.Equal(t, slots-1, leader.LockWaiters([]byte("flooder")))
	})
}
