package raftstore_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Leadership is handed again and again to a voter that cannot store entries. Each transfer is
// refused and writes go on. Without a name the other voter gets it, as before a shutdown.
func TestTransferToAVoterThatCannotLead(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, breakIt := range map[string]func(*raftstoretest.Node) (repair func()){
		"it is down":     func(n *raftstoretest.Node) func() { n.Stop(); return n.Start },
		"its disk hangs": func(n *raftstoretest.Node) func() { return n.Store.HangAppends() },
		"its disk is full": func(n *raftstoretest.Node) func() {
			n.Store.SetDiskFull(true)
			return func() { n.Store.SetDiskFull(false) }
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			lead, broken, other := c.Leader(), c.Followers()[0], c.Followers()[1]
			repair := breakIt(broken)
			defer repair() // before the nodes are stopped
			lead.MustPut("k", "v")
			for range 3 {
				if err := lead.Store.Transfer(within(t, 10*time.Second), broken.ID); !errors.Is(err, raftstore.ErrNotReady) {
					t.Fatalf("the transfer ended with %v", err)
				}
				begin := time.Now()
				lead.MustPut("k", "w")
				if took := time.Since(begin); took > 5*time.Second {
					t.Errorf("a write after it took %s", took)
				}
				if !lead.Store.IsLeader() {
					t.Fatal("leadership has changed")
				}
			}
			if err := lead.Store.Transfer(within(t, 10*time.Second), ""); err != nil {
				t.Fatal(err)
			}
			if next := c.Leader(); next != other {
				t.Fatalf("%s leads, not %s", next.ID, other.ID)
			}
			other.MustPut("k", "x")
			other.Store.HandOver(within(t, 10*time.Second))
			if next := c.Leader(); next != lead {
				t.Errorf("%s leads, not %s", next.ID, lead.ID)
			}
		})
	}
}

// The engine of a leader waits for disk space in the middle of a write. The others take over.
func TestALeaderThatCannotApplyTransfersItsLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			cfg.BeforeApply(func() {
				for i == 0 && full.Load() {
					time.Sleep(10 * time.Millisecond)
				}
			})
		})
		old := c.Nodes[0]
		c.MoveTo(old)
		full.Store(true)
		defer full.Store(false) // before the nodes are stopped
		written := make(chan error, 1)
		go func() {
			_, err := old.Put("k", "v")
			written <- err
		}()
		time.Sleep(100 * time.Millisecond)
		old.Store.SetDiskFull(true)
		begin := time.Now()

		next := c.Leader(old)
		next.MustPut("after", "v")
		require.Less(t, time.Since(begin), 5*time.Second)
		require.Equal(t, "v", next.MustGet("k"))

		full.Store(false)
		old.Store.SetDiskFull(false)
		require.NoError(t, <-written)
		c.CheckEqual()
	})
}
