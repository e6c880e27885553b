package cluster_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// zone is a network with a name server. A dial needs an IP address.
type zone struct {
	bubble.Network
	records sync.Map
}

func (z *zone) set(name string, ips ...string) { z.records.Store(name, ips) }

func (z *zone) LookupHost(_ context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	if ips, ok := z.records.Load(host); ok {
		return slices.Clone(ips.([]string)), nil
	}
	return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
}

// place gives node i the API address 127.0.net.(i+1), with the same port for all. It returns the IP
// addresses.
func place(c *clustertest.Cluster, network int, port string) (ips []string) {
	for i, n := range c.Nodes {
		ips = append(ips, fmt.Sprintf("127.0.%d.%d", network, i+1))
		n.API, n.Join = net.JoinHostPort(ips[i], port), []string{"set.test:" + port}
	}
	return ips
}

// behindOneName returns stopped nodes whose only join address has the name set.test.
func behindOneName(t *testing.T, z *zone, o clustertest.Options) (c *clustertest.Cluster, port string, ips []string) {
	t.Helper()
	more := o.Cluster
	o.Cluster = func(cc *cluster.Config) {
		cc.Network = z
		if more != nil {
			more(cc)
		}
	}
	c = clustertest.New(t, o)
	_, port, _ = net.SplitHostPort(bubble.Addr(t))
	return c, port, place(c, 1, port)
}

func startAll(nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.Start()
	}
}

// The certificates have only the name, and the nodes serve only that Host. The name has no records
// at first, and later those of the nodes' new addresses.
func TestOneJoinNameStandsForAllItsAddresses(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var z zone
		ca := certstest.New(t)
		files, trust := ca.Node("set.test"), ca.Trust()
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		require.NoError(t, err)
		c, port, ips := behindOneName(t, &z, clustertest.Options{
			Cluster: func(cc *cluster.Config) { cc.Secure, cc.ClientTLS = true, trust.Clone },
			Server: func(s *http.Server) {
				s.TLSConfig = &tls.Config{Certificates: []tls.Certificate{pair}}
				s.ErrorLog = hclog.NewNullLogger().StandardLogger(nil) // the old API addresses have no name
				mux := http.NewServeMux()
				mux.Handle("set.test/", s.Handler)
				s.Handler = mux
			},
		})
		startAll(c.Nodes...)
		time.Sleep(3 * time.Second)
		z.set("set.test", ips...)
		c.WaitVoters(3, c.Nodes...)

		stopAll(c)
		for _, n := range c.Nodes {
			n.Move()
		}
		moved := place(c, 2, port)
		startAll(c.Nodes...)
		time.Sleep(5 * time.Second)
		z.set("set.test", moved...)
		wantAddresses(t, c.Nodes...)
	})
}

// Two of three nodes are enough for bootstrap_expect, but the third may have a cluster.
func TestEachSilentAddressOfANameCountsAsANode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var z zone
		c, _, ips := behindOneName(t, &z, clustertest.Options{Nodes: 3, Expect: 2})
		z.set("set.test", ips...)
		startAll(c.Nodes[:2]...)
		time.Sleep(10 * time.Second)
		require.False(t, c.Nodes[0].Store.HasState() || c.Nodes[1].Store.HasState())
		c.Nodes[2].Start()
		c.WaitVoters(3, c.Nodes...)
	})
}

func TestUnusedAddressesOfANodeDoNotCountAsNodes(t *testing.T) {
	t.Run("IPv6", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			var z zone
			c, _, ips := behindOneName(t, &z, clustertest.Options{Nodes: 2})
			z.set("set.test", append(ips, "fd00::1", "fd00::2")...)
			startAll(c.Nodes...)
			c.WaitVoters(2, c.Nodes...)
		})
	})
	t.Run("its own name", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			var z zone
			c, port, ips := behindOneName(t, &z, clustertest.Options{
				Nodes:   2,
				Cluster: func(cc *cluster.Config) { cc.APIAddr = "at-" + cc.APIAddr },
			})
			for i, n := range c.Nodes {
				z.set("at-"+ips[i], ips[i], "10.0.0.1")
				n.Join = []string{"at-" + ips[0] + ":" + port, "at-" + ips[1] + ":" + port}
			}
			startAll(c.Nodes...)
			c.WaitVoters(2, c.Nodes...)
		})
	})
}

// The first address of the name is the joining node's own.
func TestAnOperatorJoinsANodeThroughANameOfAllNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var z zone
		c, port, ips := behindOneName(t, &z, clustertest.Options{Nodes: 2, Expect: 1})
		z.set("set.test", ips...)
		n, member := c.Nodes[0], c.Nodes[1]
		n.Expect, n.Join, member.Join = 0, nil, nil
		startAll(c.Nodes...)
		c.WaitVoters(1, member)
		_, err := n.Manager.SendJoin(testkit.Context(t), "set.test:"+port)
		require.NoError(t, err)
		c.WaitVoters(2, c.Nodes...)
	})
}
