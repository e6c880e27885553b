package cluster_test

import (
	"io"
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
			_, err := n.Manager.Join(t.Context(), cluster.JoinRequest{
				NodeID:      "old",
				Address:     "127.0.0.1:1",
				Incarnation: "i",
				Format:      format,
			})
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
