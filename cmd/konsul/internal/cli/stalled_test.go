package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func TestTheStatusOfAStalledNodeNamesItsDisk(t *testing.T) {
	status := client.Status{NodeID: "n1", HasState: true, LastLogIndex: 5, Peers: []client.Peer{
		{ID: "n1", Voter: true, LastLogIndex: 5, Stalled: true, Behind: true},
		{ID: "n2", Voter: true, LastLogIndex: 7, Healthy: true},
		{ID: "n3", Voter: true, LastLogIndex: 7, Healthy: true},
	}}
	var out strings.Builder
	left := compareLogs([]client.Status{status})
	require.NoError(t, printStatus(&out, status, leaderCell(status, left), ""))
	require.NoError(t, left.print(&out))
	require.Regexp(t, `n1 .* disk hangs `, out.String())
	require.Contains(t, out.String(), "n1: its disk hangs or fails; check that disk, and use the other nodes")
	require.Contains(t, out.String(), "needs no recovery")
}
