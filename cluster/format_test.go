package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Package test/compat/upgrade tests the raise of the format.

func TestANodeOfAnOldFormatCannotEnter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := clustertest.Started(t, clustertest.Options{Nodes: 1}).Nodes[0]
		for format := range uint32(logformat.First) {
			_, err := n.Manager.Join(t.Context(), cluster.JoinRequest{NodeID: "old", Address: "127.0.0.1:1", Incarnation: "i", Format: format})
			require.ErrorContains(t, err, "install Konsul")
		}
		servers := n.Store.Servers()
		require.Len(t, servers, 1)

		conn, err := bubble.Network{}.DialContext(t.Context(), "tcp", n.Raft)
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(testkit.Timeout)))
		_, err = io.WriteString(conn, "KNSL\x01\x01") // the old handshake for Raft
		require.NoError(t, err)
		response, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Equal(t, "KNSL\x03\x03", string(response), "a refusal with this node's version")
	})
}

func TestANodeStaysOutOfAClusterOfAnOldFormat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := bubble.Addr(t)
		ln, err := bubble.Network{}.Listen("tcp", old)
		require.NoError(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				t.Errorf("the old node got %s %s", r.Method, r.URL)
			}
			fmt.Fprint(w, `{"node_id":"old","cluster_id":"c","has_state":true,"format":4,"newest_format":4}`)
		})}
		go func() { _ = server.Serve(ln) }()
		defer server.Close()
		n := clustertest.New(t, clustertest.Options{Nodes: 1, Expect: 2}).Nodes[0]
		n.Join = []string{old}
		n.Start()
		_, err = n.Manager.SendJoin(t.Context(), old)
		require.ErrorContains(t, err, "konsul export")
		_, err = n.Manager.Bootstrap(t.Context(), cluster.BootstrapRequest{
			Phase: cluster.PhasePrepare, From: "old", Expect: 2, Ballot: cluster.Ballot{Round: 1, Node: "old"},
		})
		require.ErrorContains(t, err, "konsul export")
		require.Empty(t, n.Store.ClusterID())
	})
}
