package cluster_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

type nonMember struct{ cluster string }

func (nonMember) NodeID() string      { return "removed" }
func (o nonMember) ClusterID() string { return o.cluster }

// A removed node keeps its certificate and knows the cluster's id. It may still ask for itself.
func TestARemovedNodeChangesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		leader, victim := c.Leader(), c.Followers()[0]
		client := peer.NewClient(&peer.Dialer{Network: bubble.Network{}, Identity: nonMember{leader.Store.ClusterID()}})
		defer client.Close()
		ask := func(n *clustertest.Node, method uint16, request string) string {
			t.Helper()
			b, err := client.Call(testkit.Context(t), n.Store.NodeID(), n.Store.Addr(), method, []byte(request))
			if err != nil {
				t.Fatal(err)
			}
			var response struct {
				Error  struct{ Code, Field string }
				Result cluster.JoinResponse
			}
			if err := json.Unmarshal(b, &response); err != nil {
				t.Fatal(err)
			}
			if response.Result.Removed {
				return "you were removed"
			}
			return response.Error.Code + response.Error.Field
		}
		of := `{"id":"` + victim.ID() + `"}`
		for _, test := range []struct {
			what    string
			node    *clustertest.Node
			method  uint16
			request string
			want    string
		}{
			{"the removal of a member", leader, 102, of, "removed"},
			{"the same, of a follower", victim, 102, of, "not_leader"},
			{"a transfer", leader, 103, of, "removed"},
			{"a snapshot", leader, 104, `{}`, "removed"},
			{"telling a member that it was removed", victim, 105, of, "not_leader"},
			{"joining for another node", leader, 101, `{"node_id":"other","address":"127.0.0.1:1"}`, "removed"},
			{"an operator's join of itself", leader, 101, `{"node_id":"removed","address":"127.0.0.1:1"}`, "removed"},
			{
				"whether it was removed", leader, 101,
				`{"node_id":"removed","address":"127.0.0.1:1","rejoin":true,"incarnation":"1","format":1000}`,
				"you were removed",
			},
		} {
			if got := ask(test.node, test.method, test.request); got != test.want {
				t.Errorf("%s: %q, want %q", test.what, got, test.want)
			}
		}
		if victim.Store.Removed() {
			t.Error("a member believes that it was removed")
		}
		c.WaitVoters(3, c.Nodes...)
	})
}

// A client that has the addresses of all nodes must not wait at an empty one.
func TestANodeOutsideAClusterWaitsForNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := clustertest.New(t, clustertest.Options{}).Nodes[0]
		n.Start()
		begin := time.Now()
		require.ErrorIs(t, n.Manager.Leave(t.Context(), "n2"), raftstore.ErrNoLeader)
		require.Zero(t, time.Since(begin))
	})
}
