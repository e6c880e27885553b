//go:build e2e

package cluster

import (
	"bytes"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A node that is killed after its vote refuses another candidate in the same term. Otherwise the
// term could have two leaders. The test sends the requests of both candidates.
func TestAVoteSurvivesAKill(t *testing.T) {
	harness.Parallel(t)
	c := withIDs(t)
	voter := c.Nodes[0]
	cluster, term := clusterOf(t, voter), termOf(t, voter)+1000
	c.Nodes[1].Kill9()
	c.Nodes[2].Kill9()
	grants := func(candidate, address string) (granted bool) {
		request := bytes.ReplaceAll(forgedVote(cluster, candidate, term), []byte("127.0.0.1:1"), []byte(address))
		testkit.Until(t, "a response to "+candidate, func() bool {
			// A response with an error has the zero term.
			response := string(say(t, voter, request))
			granted = strings.Contains(response, "Granted\xc3") // true in MessagePack
			return strings.Contains(response, "Granted") && !strings.Contains(response, "Term\x00")
		})
		return granted
	}
	if !grants("n2", "127.0.0.1:2") {
		t.Fatal("the first candidate got no vote")
	}
	voter.Restart()
	voter.ID() // waits for the process
	if grants("n3", "127.0.0.1:3") {
		t.Fatal("the node voted for two candidates in one term")
	}
	if !grants("n2", "127.0.0.1:2") {
		t.Fatal("the first candidate got no vote after the restart")
	}
}
