package cluster_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// Raising the timeouts of Raft is enough for a network on which a new connection takes longer than
// each default limit.
func TestAClusterFormsOnASlowNetwork(t *testing.T) {
	const connecting, timeout = 3100 * time.Millisecond, 5 * time.Second
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.New(t, clustertest.Options{
			Store: func(sc *raftstore.Config) {
				sc.Heartbeat, sc.Election = timeout, timeout
				sc.Wrap = func(conn net.Conn, dialled string) (net.Conn, error) {
					if dialled != "" {
						time.Sleep(connecting)
					}
					return conn, nil
				}
			},
			Cluster: func(cc *cluster.Config) {
				cc.HTTP = &http.Transport{
					DisableKeepAlives: true,
					DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
						time.Sleep(connecting)
						return bubble.Network{}.DialContext(ctx, network, addr)
					},
				}
			},
		})
		t.Cleanup(func() { // dials outlive their requests
			for _, n := range c.Nodes {
				n.Stop()
			}
			time.Sleep(connecting)
		})
		for _, n := range c.Nodes {
			n.Start()
		}
		time.Sleep(30 * time.Second) // WaitVoters alone waits for a minute
		c.WaitVoters(3, c.Nodes...)
	})
}
