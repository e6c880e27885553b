package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// A new cluster accepts every kind of request as soon as a node is ready.
func TestANewClusterServesAsSoonAsItIsReady(t *testing.T) {
	testkit.Long(t)
	sendAsSoonAsReady(t, []firstRequest{
		{"POST", "/sessions", `{"ttl":"1m"}`, http.StatusCreated},
		{"PUT", "/services/web", `{"address":"h","port":1}`, http.StatusOK},
	})
}

// firstRequest is a request to a new cluster, with the status of its success.
type firstRequest struct {
	method, target, body string
	status               int
}

// sendAsSoonAsReady starts new clusters, and sends the requests to each as soon as a node is ready.
// Each request must succeed at the first attempt.
//
// Call it from a serial test. Until they have a leader, three nodes make 24 TLS handshakes a
// second, which under the race detector leave little CPU time for another cluster or test.
func sendAsSoonAsReady(t *testing.T, requests []firstRequest) {
	t.Helper()
	for name, c := range map[string]struct {
		nodes int
		token string // from the configuration
	}{
		"one node":                            {nodes: 1},
		"three nodes":                         {nodes: 3},
		"three nodes with a configured token": {nodes: 3, token: "a-secret-of-the-first-token-0123456789"},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"--acl-enabled", "--tls-cluster-key-file=" + tempFile(t, encryption.NewKeyLine()),
				fmt.Sprint("--bootstrap-expect=", c.nodes), "--dns-addr="}
			if c.token != "" {
				args = append(args, "--acl-bootstrap-token-file="+tempFile(t, c.token))
			}
			var ports []string
			for range c.nodes {
				ports = append(ports, testkit.Port(t))
			}
			if c.nodes > 1 {
				args = append(args, "--join=127.0.0.1:"+strings.Join(ports, ",127.0.0.1:"))
			}
			var n *testNode
			for _, port := range ports {
				var started <-chan string
				n, started = launch(t, nil,
					append(args, "--port="+port, "--raft-bind-addr="+testkit.Addr(t), "--data-dir="+t.TempDir())...)
				testkit.Until(t, "the API", func() bool { return len(started) > 0 })
				n.url = "http://" + <-started
			}
			testkit.Until(t, "the node to be ready", func() bool {
				status, _ := n.send("GET", "/health/ready", "", "")
				return status == http.StatusOK
			})
			if c.token == "" {
				secret, err := os.ReadFile(firstToken(t, n))
				require.NoError(t, err)
				c.token = strings.TrimSpace(string(secret))
			}
			for _, r := range requests {
				status, body := n.send(r.method, r.target, c.token, r.body)
				require.Equal(t, r.status, status, "%s: %s", r.target, body)
			}
		})
	}
}

func TestASignalStartsTheDrainDelay(t *testing.T) {
	t.Parallel()
	const delay = 300 * time.Millisecond
	n := start(t, quickElection, "--persistence-enabled=false", fmt.Sprint("--drain-delay=", delay))
	begin := time.Now()
	n.stop()
	require.GreaterOrEqual(t, time.Since(begin), delay)
}
