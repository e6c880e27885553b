package cli_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func TestStatusNamesTheNodeToRecoverFrom(t *testing.T) {
	peer := func(id string, term, index uint64) client.Peer {
		return client.Peer{ID: id, Voter: true, LastLogTerm: term, LastLogIndex: index}
	}
	// status is that of the first of the peers, in a cluster of five voters.
	status := func(cluster string, peers ...client.Peer) client.Status {
		for len(peers) < 5 {
			peers = append(peers, peer("lost", 0, 0))
		}
		return client.Status{
			ClusterID:    cluster,
			NodeID:       peers[0].ID,
			LastLogTerm:  peers[0].LastLogTerm,
			LastLogIndex: peers[0].LastLogIndex,
			Peers:        peers,
		}
	}
	a, longer, newer, led := peer("a", 2, 50), peer("b", 2, 60), peer("c", 3, 40), peer("d", 3, 70)
	led.Healthy = true
	for name, c := range map[string]struct {
		nodes      []client.Status
		from, says string
	}{
		"the longer log": {[]client.Status{status("x", a, longer)}, "b", "2 of 5 voters"},
		"the newer term": {[]client.Status{status("x", longer, newer)}, "c", "recover from c"},
		"several addresses": {
			[]client.Status{{NodeID: "empty"}, status("x", a), status("x", newer)},
			"c",
			"konsul cluster recover",
		},
		"another cluster": {[]client.Status{status("x", a), status("y", newer)}, "a", "recover from a"},
		"a majority":      {[]client.Status{status("x", a, longer, newer)}, "", "needs no recovery"},
		"a leader":        {[]client.Status{status("x", a), status("x", led)}, "", "d has contact with a leader"},
	} {
		t.Run(name, func(t *testing.T) {
			var addrs []string
			for _, s := range c.nodes {
				body, err := json.Marshal(s)
				require.NoError(t, err)
				addrs = append(addrs, newNode(t, map[string]string{"GET /cluster/status": "200 " + string(body)}).URL)
			}
			at := "--http-addr=" + strings.Join(addrs, ",")
			require.Contains(t, run(t, "", "cluster", "status", at).stdout, c.says)
			var got struct {
				From string `json:"recover_from"`
			}
			require.NoError(t, json.Unmarshal([]byte(run(t, "", "cluster", "status", "--json", at).stdout), &got))
			require.Equal(t, c.from, got.From)
		})
	}
}

// A node that has just started reaches the other members before the leader reaches it.
func TestStatusDeniesNoLeaderThatAnotherNodeKnows(t *testing.T) {
	status := func(ownIsHealthy, otherIsHealthy bool) string {
		body, err := json.Marshal(client.Status{NodeID: "a", HasState: true, LastLogIndex: 5, Peers: []client.Peer{
			{ID: "a", Voter: true, LastLogIndex: 5, Healthy: ownIsHealthy},
			{ID: "b", Voter: true, LastLogIndex: 5, Healthy: otherIsHealthy},
		}})
		require.NoError(t, err)
		node := newNode(t, map[string]string{"GET /cluster/status": "200 " + string(body)})
		return run(t, "", "cluster", "status", "--http-addr", node.URL).stdout
	}
	out := status(false, true)
	require.Regexp(t, `leader +unknown to this node\n`, out)
	require.Contains(t, out, "Node b has contact with a leader")

	// The node may find a leader after it has described itself.
	for _, ownIsHealthy := range []bool{false, true} {
		out = status(ownIsHealthy, false)
		require.Regexp(t, `leader +none\n`, out)
		require.NotContains(t, out, "has contact with a leader")
	}
}
