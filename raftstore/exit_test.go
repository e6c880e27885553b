package raftstore_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// firewall is one node's network, with rules for its new connections.
type firewall struct {
	bubble.Network
	rules sync.Map // from an address to a dialFault
}

// dialFault returns the error of a new connection.
type dialFault func(context.Context) error

func refuse(context.Context) error { return syscall.ECONNREFUSED }

func drop(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func (f *firewall) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if fault, ok := f.rules.Load(addr); ok {
		return nil, fault.(dialFault)(ctx)
	}
	return f.Network.DialContext(ctx, network, addr)
}

func withFirewall(_ int, cfg *raftstore.Config) { cfg.Network = new(firewall) }

// block applies a fault to the new connections from some nodes to another one.
func block(to *raftstoretest.Node, fault dialFault, from ...*raftstoretest.Node) {
	for _, n := range from {
		n.Config.Network.(*firewall).rules.Store(to.Store.Addr(), fault)
	}
}

// requireFastFailover closes the connections of the leader, and returns its successor.
func requireFastFailover(t *testing.T, c *raftstoretest.Cluster) *raftstoretest.Node {
	t.Helper()
	old := c.Leader()
	term := old.Store.Term()
	begin := time.Now()
	old.Isolate()
	next := c.Leader(old)
	next.MustPut("k", "v")
	require.Less(t, time.Since(begin), 300*time.Millisecond)
	require.Equal(t, term+1, next.Store.Term(), "the votes were split")
	return next
}

func TestALeaderThatHasExitedIsReplacedAtOnce(t *testing.T) {
	for name, fault := range map[string]dialFault{
		"its port is closed":           refuse,
		"its address has vanished":     drop,
		"its proxy closes connections": nil,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3, withFirewall)
			if fault != nil {
				block(c.Leader(), fault, c.Followers()...)
			}
			requireFastFailover(t, c)
		})
	}
}

func TestAWriteDoesNotWaitForAVanishedAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, withFirewall)
		old, followers := c.Leader(), c.Followers()
		block(old, drop, followers...)
		old.Isolate()
		begin := time.Now()
		followers[1].MustPut("k", "v")
		require.Less(t, time.Since(begin), 300*time.Millisecond)
	})
}

// A follower gets the notice of a commit while it syncs the entry, and can use it only afterwards.
func TestALateNoticeDoesNotBringBackALeaderThatHasExited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.CheckEqual()
		resume := hangDisk(t, c.Followers()[0])
		c.Leader().MustPut("last", "v")
		time.Sleep(10 * time.Millisecond)
		time.AfterFunc(5500*time.Microsecond, resume) // between two attempts of the notifier
		requireFastFailover(t, c)
	})
}

// Among four survivors, two can each get a majority of pre-votes, and their logs differ.
func TestFiveNodesNeedOneElectionAfterAnExit(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 5)
		c.Delay(time.Millisecond)
		for i := range 15 {
			old := c.Nodes[i%5]
			c.MoveTo(old)
			c.CheckEqual()
			var writes sync.WaitGroup
			writes.Go(func() { _, _ = old.Put(fmt.Sprint("cut-", i), "v") }) // any outcome is right
			time.Sleep(time.Millisecond + time.Duration(i)*100*time.Microsecond)
			requireFastFailover(t, c)
			old.Rejoin()
			writes.Wait()
			time.Sleep(time.Second) // until it follows
			c.CheckEqual()
		}
	})
}

func TestClosedConnectionsDoNotDeposeALeaderThatRuns(t *testing.T) {
	type nodes = []*raftstoretest.Node
	for name, fault := range map[string]func(leader *raftstoretest.Node, followers nodes){
		"all its connections are reset": func(leader *raftstoretest.Node, _ nodes) { leader.Reset() },
		"a follower's proxy is down":    func(_ *raftstoretest.Node, followers nodes) { followers[0].Isolate() },
		"a firewall rejects one follower": func(leader *raftstoretest.Node, followers nodes) {
			block(leader, refuse, followers[0])
			block(followers[0], refuse, leader)
			followers[0].Reset()
		},
		"its own firewall rejects new connections": func(leader *raftstoretest.Node, followers nodes) {
			block(leader, refuse, followers...)
			leader.Reset()
		},
		"its name resolves slowly": func(leader *raftstoretest.Node, followers nodes) {
			block(leader, drop, followers...)
			leader.Reset()
		},
		"a proxy of all nodes restarts": func(leader *raftstoretest.Node, followers nodes) {
			all := append(nodes{leader}, followers...)
			for _, n := range all {
				n.Isolate()
			}
			time.Sleep(200 * time.Millisecond)
			for _, n := range all {
				n.Rejoin()
			}
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3, withFirewall)
			leader := c.Leader()
			term := leader.Store.Term()
			leader.MustPut("k", "v")
			time.Sleep(time.Second)
			fault(leader, c.Followers())
			time.Sleep(3 * time.Second)
			leader.MustPut("k", "v")
			requireTerm(t, c, term)
		})
	}
}

func TestAnExitMakesNoNodeCampaignThatMayNot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		followers := c.Followers()
		followers[0].Store.SetDuplicateID(true) // it has the first turn
		require.Same(t, followers[1], requireFastFailover(t, c))
	})
}

// Only one follower sees the exit. It has forgotten its leader, and must still time out on time.
func TestTheTimeoutAppliesIfNoMajoritySeesTheExit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, withFirewall)
		old, witness, other := c.Leader(), c.Followers()[0], c.Followers()[1]
		other.Store.SetDuplicateID(true) // it does not campaign
		block(old, refuse, witness)
		begin := time.Now()
		old.Vanish()
		defer old.Appear()
		witness.Reset()
		require.Same(t, witness, c.Leader(old))
		require.InDelta(t, 1.1, time.Since(begin).Seconds(), 0.25)
	})
}
