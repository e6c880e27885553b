package raftstore_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// staleDNS is a network in which some addresses lead to other addresses.
type staleDNS struct {
	bubble.Network
	records sync.Map
}

func (n *staleDNS) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if other, ok := n.records.Load(addr); ok {
		addr = other.(string)
	}
	return n.Network.DialContext(ctx, network, addr)
}

// For one follower, the leader's address leads to the other follower, and then to itself.
func TestAConnectionToTheWrongNodeIsNotKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var dns [3]staleDNS
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) { cfg.Network = &dns[i] })
		n, leader := c.Nodes[0], c.Nodes[1]
		c.MoveTo(leader)
		for _, wrong := range []*raftstoretest.Node{c.Nodes[2], n} {
			dns[0].records.Store(leader.Store.Addr(), wrong.Store.Addr())
			n.Isolate() // closes its connections
			n.Rejoin()
			require.Error(t, n.Store.Ready(within(t, time.Second)))

			dns[0].records.Clear()
			n.MustPut("k", wrong.ID)
			require.Equal(t, wrong.ID, n.MustGet("k"))
		}
	})
}
