//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

var webAddresses = []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}

// startWithWebService starts three nodes with one instance each, and returns a query for them.
func startWithWebService(t testing.TB) (c *harness.Cluster, query []byte) {
	t.Helper()
	c = stable(t)
	for i, address := range webAddresses {
		eventuallyOK(t, c.Nodes[i], "PUT", "/v1/agent/service/register",
			fmt.Sprintf(`{"Name":"web","Address":%q,"Port":80}`, address))
	}
	standStill(t, c)
	query, err := new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}
	return c, query
}

func TestDNS(t *testing.T) {
	harness.Parallel(t)
	c, query := startWithWebService(t)
	n := c.Nodes[0]

	t.Run("damaged packets change nothing", func(t *testing.T) {
		before := c.SameDigest()
		conn := dialDNS(t, n)
		for range 20_000 {
			packet := slices.Clone(query)
			for range 1 + rand.IntN(4) {
				packet[rand.IntN(len(packet))] = byte(rand.Uint32())
			}
			if _, err := conn.Write(packet[:min(len(packet), rand.IntN(2*len(packet)))]); err != nil {
				t.Fatal(err)
			}
		}
		if after := c.SameDigest(); after.Records != before.Records {
			t.Errorf("the state was %+v and is %+v", before, after)
		}
	})

	t.Run("the resolver of the standard library", func(t *testing.T) {
		r := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, n.DNS)
		}}
		_, records, err := r.LookupSRV(testkit.Context(t), "web", "tcp", "service.consul.")
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, srv := range records {
			hosts, err := r.LookupHost(testkit.Context(t), srv.Target)
			if err != nil || srv.Port != 80 {
				t.Fatalf("%+v: %v", srv, err)
			}
			got = append(got, hosts...)
		}
		slices.Sort(got)
		if !slices.Equal(got, webAddresses) {
			t.Errorf("got %v, want %v", got, webAddresses)
		}
	})

	t.Run("many queries beside other clients", func(t *testing.T) { dnsLoadScenario(t, c, query) })
}

func BenchmarkDNS(b *testing.B) {
	c, query := startWithWebService(b)
	dnsLoadScenario(b, c, query)
}

func dnsLoadScenario(t testing.TB, c *harness.Cluster, query []byte) {
	period := harness.Size(300*time.Millisecond, 2*time.Second, 10*time.Second)
	clients := c.StartClients("ordinary", 8, 128, 10*time.Millisecond)
	var answers atomic.Int64
	var askers sync.WaitGroup
	for range 32 {
		conn := dialDNS(t, c.Nodes[0])
		askers.Go(func() { answers.Add(askDNS(t, conn, query, len(webAddresses), period)) })
	}
	askers.Wait()
	clients.Stop()
	c.Verify(t, clients.Ledger)
	rate := float64(answers.Load()) / period.Seconds()
	t.Logf("%.0f queries a second beside %.0f puts and as many gets", rate, float64(clients.Acked())/period.Seconds())
	testkit.AtLeast(t, "queries a second", rate, testkit.Size(1000.0, 10_000))
}

func dialDNS(t testing.TB, n *harness.Node) net.Conn {
	t.Helper()
	conn, err := net.Dial("udp", n.DNS)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// askDNS repeats a query for a period and counts the answers. Each must have the given number of
// records.
func askDNS(t testing.TB, conn net.Conn, query []byte, records int, period time.Duration) (answers int64) {
	t.Helper()
	end := time.Now().Add(period)
	_ = conn.SetDeadline(end.Add(testkit.Timeout))
	for buf := make([]byte, dns.MinMsgSize); answers == 0 || time.Now().Before(end); answers++ {
		var answer dns.Msg
		size, err := conn.Write(query)
		if err == nil {
			size, err = conn.Read(buf)
		}
		if err != nil || answer.Unpack(buf[:size]) != nil || len(answer.Answer) != records {
			t.Errorf("query %d: error %v, answer %v", answers, err, &answer)
			break
		}
	}
	return answers
}
