package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// dropping is a network in which a dial to a free address gets no response, as in a cloud.
type dropping struct{ bubble.Network }

func (d dropping) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Network.DialContext(ctx, network, addr)
	if err != nil {
		<-ctx.Done()
	}
	return conn, err
}

func stopAll(c *clustertest.Cluster) {
	for _, n := range c.Nodes {
		n.Stop()
	}
}

// startJoining starts nodes with join addresses that lead to all nodes of c.
func startJoining(c *clustertest.Cluster, nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.Join = c.APIs()
		n.Start()
	}
}

// wantAddresses waits until each of the nodes has the addresses of all of them in its
// configuration, and needs no redirect.
func wantAddresses(t *testing.T, nodes ...*clustertest.Node) {
	t.Helper()
	testkit.Eventually(t, "the new addresses", func() error {
		for _, through := range nodes {
			for _, n := range nodes {
				p := peerOf(t, through, n.ID())
				if p.Address != n.Raft || p.APIAddress != n.API || !p.Voter || !p.Healthy {
					return fmt.Errorf("%s has %+v", through.ID(), p)
				}
				if addr, ok := through.Store.PeerClient().Redirects().Get(n.ID()); ok {
					return fmt.Errorf("%s redirects %s to %s", through.ID(), n.ID(), addr)
				}
			}
		}
		return nil
	})
}

func TestAllMembersReturnWithOtherAddresses(t *testing.T) {
	fresh := func(nodes []*clustertest.Node) {
		for _, n := range nodes {
			n.Move()
		}
	}
	// Each of the first count nodes gets the addresses of the next one.
	rotate := func(count int) func([]*clustertest.Node) {
		return func(nodes []*clustertest.Node) {
			for i := range count - 1 {
				a, b := nodes[i], nodes[i+1]
				a.Raft, a.API, b.Raft, b.API = b.Raft, b.API, a.Raft, a.API
			}
		}
	}
	for name, test := range map[string]struct {
		move      func([]*clustertest.Node)
		first     int // the number of nodes that return first
		certified bool
	}{
		"new":                        {move: fresh, first: 3},
		"new, a majority":            {move: fresh, first: 2},
		"rotated":                    {move: rotate(3), first: 3},
		"rotated, a majority":        {move: rotate(3), first: 2},
		"swapped, a majority":        {move: rotate(2), first: 2},
		"rotated, with certificates": {move: rotate(3), first: 2, certified: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "rotated, a majority" {
				testkit.Long(t)
			}
			bubble.Test(t, func(t *testing.T) {
				var c *clustertest.Cluster
				if test.certified {
					c, _ = certified(t, 3, new(events))
				} else {
					c = clustertest.Started(t, clustertest.Options{
						Store: func(sc *raftstore.Config) { sc.Network = dropping{} },
					})
				}
				c.Leader().MustPut("kept", "kept")
				stopAll(c)
				test.move(c.Nodes)
				first := c.Nodes[:test.first]
				startJoining(c, first...)
				c.WaitLeader(first...)
				term := first[0].Store.Term()
				wantAddresses(t, first...)
				require.Equal(t, term, first[0].Store.Term(), "the change of addresses cost an election")
				first[0].MustPut("new", "new")

				startJoining(c, c.Nodes[test.first:]...)
				wantAddresses(t, c.Nodes...)
				c.WaitVoters(3, c.Nodes...)
				wantAll(t, c.Nodes[2], []string{"kept", "new"})
			})
		})
	}
}

// A member returns to its old address after another one has found it at a new one.
func TestARedirectEndsWhenItsAddressFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 2})
		a, b := c.Nodes[0], c.Nodes[1]
		id := b.ID()
		b.Stop()
		a.Store.PeerClient().Redirects().Set(id, bubble.Addr(t))
		b.Start()
		wantAddresses(t, a, b)
	})
}

type identity struct{ node, cluster string }

func (i identity) NodeID() string    { return i.node }
func (i identity) ClusterID() string { return i.cluster }

// The status at a join address names a member and a new address. The process there is accepted
// only if it is that member.
func TestOnlyTheMemberItselfIsFoundAtANewAddress(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 2, new(events))
		victim, other := c.Nodes[0], c.Nodes[1]
		status, old := other.Manager.Status(t.Context()), other.Raft
		id, directory := status.NodeID, status.Incarnation
		other.Stop()
		status.Address, status.LeaderID = bubble.Addr(t), ""
		ln, err := bubble.Network{}.Listen("tcp", other.API)
		require.NoError(t, err)
		api := &http.Server{
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				json.NewEncoder(w).Encode(status)
			}),
		}
		go api.Serve(ln)
		defer api.Close()

		type process struct {
			certificate, cluster, directory, advertised string
			removed                                     bool
		}
		run := func(addr string, p process) *peer.Listener {
			server := peer.NewServer()
			server.Handle(100, peer.Small(testkit.Timeout), func(context.Context, string, []byte) ([]byte, error) {
				return fmt.Appendf(nil, `{"result":{"id":%q,"address":%q,"incarnation":%q,"removed":%t}}`,
					id, p.advertised, p.directory, p.removed), nil
			})
			l, err := peer.Listen(peer.Options{
				Network:  bubble.Network{},
				BindAddr: addr,
				Identity: identity{p.certificate, p.cluster},
				TLS:      ca.Peer(p.certificate),
				Logger:   hclog.NewNullLogger(),
			}, server)
			require.NoError(t, err)
			return l
		}
		found := func() bool { _, ok := victim.Store.PeerClient().Redirects().Get(id); return ok }
		refused := func(what string, p process) {
			defer run(status.Address, p).Close()
			for range 50 { // simulated time
				time.Sleep(100 * time.Millisecond)
				require.False(t, found(), what)
			}
		}
		member := process{id, status.ClusterID, directory, status.Address, false}
		refused("another certificate", process{"non-member", status.ClusterID, directory, status.Address, false})
		refused("another cluster", process{id, "other", directory, status.Address, false})
		refused("another data directory", process{id, status.ClusterID, "other", status.Address, false})
		refused("a relay to another address", process{id, status.ClusterID, directory, "127.0.0.1:1", false})
		refused("a removed node", process{id, status.ClusterID, directory, status.Address, true})
		original := run(old, process{id, status.ClusterID, directory, old, false})
		time.Sleep(2 * time.Second) // the pause after failed dials ends
		refused("a copy of a running member", member)
		require.NoError(t, original.Close())

		defer run(status.Address, member).Close()
		testkit.Until(t, "the member to be found", found)
	})
}

// No leader reaches the node, although its address is right. A disk that hangs has the same effect.
func TestAnAcceptedAnnouncementIsRepeatedOnlyOnceAMinute(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var deaf atomic.Bool
		var announcements atomic.Int32
		count := func(s *http.Server) {
			handler := s.Handler
			s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/cluster/join" {
					announcements.Add(1)
				}
				handler.ServeHTTP(w, r)
			})
		}
		refuseConnections := func(cfg *raftstore.Config) {
			if deaf.Load() {
				cfg.Wrap = func(net.Conn, string) (net.Conn, error) { return nil, net.ErrClosed }
			}
		}
		c := clustertest.Started(t, clustertest.Options{Server: count, Store: refuseConnections})
		n := c.Followers()[0]
		n.Stop()
		deaf.Store(true)
		announcements.Store(0)
		n.Start()
		time.Sleep(70 * time.Second)
		require.EqualValues(t, 2, announcements.Load())
	})
}
