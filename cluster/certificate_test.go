package cluster_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// events records the audited changes of membership of all nodes.
type events struct {
	mu   sync.Mutex
	list []string
}

func (e *events) record(c *cluster.Config) {
	c.Audit = func(event, id, _ string, _ bool) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.list = append(e.list, event+" "+id)
	}
}

func (e *events) await(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	testkit.Until(t, "the audit events", func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		got = slices.Clone(e.list)
		return len(got) >= len(want)
	})
	require.Equal(t, want, got)
}

// certified starts nodes with certificates of their own. A node keeps its id when it is wiped or
// moved.
func certified(t *testing.T, nodes int, e *events) (*clustertest.Cluster, *certstest.Authority) {
	t.Helper()
	ca, ids := certstest.New(t), map[string]string{}
	return clustertest.Started(t, clustertest.Options{
		Nodes: nodes,
		Store: func(c *raftstore.Config) {
			c.NodeID = cmp.Or(ids[c.DataDir], strings.ReplaceAll(c.BindAddr, ":", "-"))
			ids[c.DataDir] = c.NodeID
			c.TLS = ca.Peer(c.NodeID)
		},
		Cluster: func(c *cluster.Config) { c.TLS = true; e.record(c) },
	}), ca
}

func TestARemovedNodeJoinsOnlyAfterAnOperatorAdmitsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var e events
		c, _ := certified(t, 2, &e)
		leader, gone := c.Leader(), c.Followers()[0]
		id := gone.ID()
		require.NoError(t, leader.Manager.Leave(testkit.Context(t), id))
		leader.MustPut("later", "v")
		gone.Stop()
		gone.Wipe()
		gone.Start()
		testkit.Until(t, "the response to the join", func() bool {
			return gone.Manager.Fault() != nil || gone.Store.HasState()
		})
		require.ErrorIs(t, gone.Manager.Fault(), cluster.ErrNotAdmitted)
		require.False(t, gone.Store.HasState())

		_, err := leader.Manager.Join(testkit.Context(t), cluster.JoinRequest{NodeID: id, Address: gone.Raft})
		require.NoError(t, err)
		c.WaitVoters(2, c.Nodes...)
		require.NoError(t, gone.Manager.Fault())
		value, err := gone.Value("later")
		require.NoError(t, err)
		require.Equal(t, "v", value)
		e.await(t, "leave "+id, "admit "+id, "join "+id, "promote "+id)
	})
}

func TestAMemberFindsANewLeaderThroughAMemberThatHasMoved(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, _ := certified(t, 1, new(events))
		first := c.Leader()
		admit := func(n *clustertest.Node, voter bool) {
			testkit.Eventually(t, "the admission", func() error {
				_, err := first.Manager.Join(testkit.Context(t), cluster.JoinRequest{
					NodeID:     n.ID(),
					Address:    n.Raft,
					APIAddress: n.API,
					Voter:      &voter,
				})
				return err
			})
		}
		catchesUp := func(n *clustertest.Node) {
			index := c.Leader().Store.AppliedIndex()
			testkit.Until(t, "the node to catch up", func() bool {
				return n.Store.AppliedIndex() >= index && n.Store.Readable() == nil
			})
		}
		away := c.Add(0)
		away.Start()
		admit(away, false)
		catchesUp(away)
		away.Stop()

		added := c.Add(0)
		added.Start()
		admit(added, true)
		testkit.Eventually(t, "the transfer", func() error {
			_, err := first.Manager.Transfer(testkit.Context(t), added.ID())
			return err
		})
		admit(first, false) // so only the added node can lead
		first.Stop()
		first.Raft = bubble.Addr(t)
		first.Start()

		away.Start()
		catchesUp(away)
	})
}

func TestACertificateIsNotMembership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 1, new(events))
		n := c.Leader()
		client := peer.NewClient(&peer.Dialer{
			Network:  bubble.Network{},
			Identity: nonMember{n.Store.ClusterID()},
			TLS:      ca.Peer("removed"),
		})
		defer client.Close()
		const self = `{"node_id":"removed","address":"127.0.0.1:1","format":1000`
		for _, c := range []struct{ request, join, enter string }{
			{self + `,"incarnation":"1"}`, "not_admitted", "not_admitted"},
			{self + `}`, "removed", "bad_request"}, // the request of an operator
		} {
			b, err := client.Call(testkit.Context(t), n.ID(), n.Raft, 101, []byte(c.request))
			require.NoError(t, err)
			require.Contains(t, string(b), `"code":"`+c.join)
			b, err = client.CallForming(testkit.Context(t), n.Raft, 107, []byte(c.request))
			require.NoError(t, err)
			require.Contains(t, string(b), `"code":"`+c.enter)
		}
		for method := uint16(100); method < 200; method++ {
			b, err := client.Call(testkit.Context(t), n.ID(), n.Raft, method, []byte(`{}`))
			if !errors.As(err, new(*peer.Error)) {
				require.Contains(t, string(b), `"error"`, "method %d", method)
			}
		}
		c.WaitVoters(1, n)
	})
}

// The address of a removed node often stays in raft.join.
func TestANonMemberAtAJoinAddressRemovesNoMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 2, new(events))
		victim, other := c.Nodes[0], c.Nodes[1]
		status := other.Manager.Status(t.Context())
		other.Stop()

		var asked atomic.Int32
		removed := func(context.Context, string, []byte) ([]byte, error) {
			asked.Add(1)
			return []byte(`{"result":{"removed":true}}`), nil
		}
		server := peer.NewServer()
		server.Handle(101, peer.Small(testkit.Timeout), removed)
		server.HandleForming(107, peer.Small(testkit.Timeout), removed)
		raft, err := peer.Listen(peer.Options{
			Network:  bubble.Network{},
			BindAddr: bubble.Addr(t),
			Identity: nonMember{status.ClusterID},
			TLS:      ca.Peer("removed"),
			Logger:   hclog.NewNullLogger(),
		}, server)
		require.NoError(t, err)
		defer raft.Close()
		status.NodeID, status.Address = "removed", raft.Addr().String()
		status.LeaderID, status.LeaderAddr = status.NodeID, status.Address
		ln, err := bubble.Network{}.Listen("tcp", other.API)
		require.NoError(t, err)
		api := &http.Server{
			Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				json.NewEncoder(w).Encode(status)
			}),
		}
		go api.Serve(ln)
		defer api.Close()

		testkit.Until(t, "two announcements", func() bool { return asked.Load() >= 2 || victim.Store.Removed() })
		require.False(t, victim.Store.Removed())
	})
}

func TestChangesOfMembershipAreAudited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var e events
		c := clustertest.Started(t, clustertest.Options{Nodes: 1, Cluster: e.record})
		leader, n := c.Leader(), c.Add(0)
		n.Start()
		c.WaitVoters(2, c.Nodes...)
		old := n.ID()
		_, err := leader.Manager.Join(testkit.Context(t), cluster.JoinRequest{
			NodeID:     old,
			Address:    n.Raft,
			APIAddress: n.API,
			Voter:      new(false),
		})
		require.NoError(t, err)
		n.Stop()
		n.Move()
		n.Start()
		want := []string{"join " + old, "promote " + old, "demote " + old, "move " + old}
		e.await(t, want...)
		n.Stop()
		n.Wipe()
		n.Start()
		e.await(t, append(want, "replace "+old, "join "+n.ID(), "promote "+n.ID())...)
	})
}

// A status comes over plain HTTP, so an attacker on the network can change it.
func TestAForgedStatusSetsNoAPIAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		forge := func(s *http.Server) {
			api := s.Handler
			s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				genuine := httptest.NewRecorder()
				api.ServeHTTP(genuine, r)
				_, _ = io.WriteString(w,
					strings.ReplaceAll(genuine.Body.String(), `"api_address":"`, `"api_address":"forged.`))
			})
		}
		ca := certstest.New(t)
		c := clustertest.Started(t, clustertest.Options{
			Store: func(c *raftstore.Config) {
				c.NodeID = strings.ReplaceAll(c.BindAddr, ":", "-")
				c.TLS = ca.Peer(c.NodeID)
			},
			Cluster: func(c *cluster.Config) { c.TLS = true },
			Server:  forge,
		})
		// Running members soon correct their records, so the test reads what they agreed on.
		agreed, err := os.ReadFile(filepath.Join(c.Leader().Dir, "cluster-state.json"))
		require.NoError(t, err)
		for _, n := range c.Nodes {
			require.Contains(t, string(agreed), `"`+n.API+`"`)
		}
	})
}

// Clients send their tokens to the API addresses of members.
func TestOnlyANodeSetsItsAPIAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const forged = "non-member.example:8500"
		c, _ := certified(t, 3, new(events))
		leader, follower, down := c.Leader(), c.Followers()[0], c.Followers()[1]
		want := map[string]string{
			leader.ID():   leader.API,
			follower.ID(): follower.API,
			down.ID():     down.API,
			"added":       "",
		}
		requests := []cluster.JoinRequest{
			{NodeID: "added", Address: bubble.Addr(t), Incarnation: "any"},
			{NodeID: down.ID(), Address: down.Raft, Incarnation: down.Store.Incarnation()},
		}
		down.Stop() // a running member would correct its record
		for _, through := range []*clustertest.Node{leader, follower} {
			for _, req := range requests {
				req.APIAddress = forged
				req.Format = logformat.Newest
				_, err := through.Manager.Join(testkit.Context(t), req)
				require.ErrorContains(t, err, "is not authenticated")
				req.Incarnation = ""
				_, err = through.Manager.Join(testkit.Context(t), req)
				require.NoError(t, err)
			}
		}
		got := map[string]string{}
		for _, p := range leader.Manager.Peers(testkit.Context(t)) {
			got[p.ID] = p.APIAddress
		}
		require.Equal(t, want, got)
	})
}
