//go:build e2e

package cluster

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// poller repeats a blocking query of /v1 with the last index. The wait is longer than the test, so
// a missed change leaves it with an old answer.
type poller struct {
	target  string // ends with its query
	nodes   []*harness.Node
	body    atomic.Value // of the last answer
	answers atomic.Int64
}

func (p *poller) run(ctx context.Context) {
	index := "0"
	for turn := 0; ctx.Err() == nil; turn++ {
		a, err := p.nodes[turn%len(p.nodes)].Get(ctx, p.target+"&wait=10m&index="+index)
		if err != nil || (a.Status != http.StatusOK && a.Status != http.StatusNotFound) {
			harness.Hold(ctx, 20*time.Millisecond)
			continue
		}
		index = a.Header.Get("X-Consul-Index")
		p.body.Store(string(a.Body))
		p.answers.Add(1)
	}
}

// awaitCurrent waits until the poller has what a linearizable read returns.
func (p *poller) awaitCurrent(t *testing.T, after string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%s on %s after %s", p.target, p.nodes[0].Name, after), func() error {
		a, err := p.nodes[0].Get(testkit.Context(t), p.target)
		if err == nil && p.body.Load() != string(a.Body) {
			err = fmt.Errorf("the client has %q, the cluster %q", p.body.Load(), a.Body)
		}
		return err
	})
}

// eventuallyOK repeats a request until it succeeds.
func eventuallyOK(t testing.TB, n *harness.Node, method, target, body string) (a *harness.Response) {
	t.Helper()
	testkit.Eventually(t, method+" "+target, func() (err error) {
		a, err = n.Do(testkit.Context(t), method, target, []byte(body))
		if err != nil {
			return err
		}
		return a.Want(http.StatusOK)
	})
	return a
}

// Clients that loop with the last index miss no change, also if their node is down at that time.
func TestBlockingQueriesMissNothing(t *testing.T) {
	harness.Parallel(t)
	c := three(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var pollers []*poller
	for _, target := range []string{"/v1/kv/app/key?", "/v1/kv/app/?recurse", "/v1/catalog/service/web?"} {
		for _, nodes := range [][]*harness.Node{c.Nodes[:1], c.Nodes[1:2], c.Nodes[2:], c.Nodes} {
			p := &poller{target: target, nodes: nodes}
			pollers = append(pollers, p)
			running.Go(func() { p.run(ctx) })
		}
	}
	c.StartClients("other", 2, 60, testkit.Size(50*time.Millisecond, 10*time.Millisecond))
	version := 0
	put := func(n *harness.Node) {
		version++
		eventuallyOK(t, n, "PUT", "/v1/kv/app/key", fmt.Sprint(version))
		eventuallyOK(t, n, "PUT", "/v1/catalog/register",
			fmt.Sprintf(`{"Node":"a","Address":"192.0.2.1","Service":{"Service":"web","Port":%d}}`, version))
	}
	remove := func(n *harness.Node) {
		eventuallyOK(t, n, "DELETE", "/v1/kv/app/?recurse", "")
		eventuallyOK(t, n, "PUT", "/v1/catalog/deregister", `{"Node":"a","ServiceID":"web"}`)
	}
	put(c.Nodes[0])
	backup := string(eventuallyOK(t, c.Nodes[0], "GET", "/v1/snapshot", "").Body)
	restore := func(n *harness.Node) { eventuallyOK(t, n, "PUT", "/v1/snapshot", backup) }
	changes := []struct {
		name  string
		apply func(*harness.Node)
	}{{"a put", put}, {"a restore", restore}, {"a deletion", remove}, {"a put of a new key", put}}

	rounds := testkit.Size(2, 9)
	for round := range rounds {
		for _, change := range changes {
			leader := c.Leader()
			down := []*harness.Node{nil, leader, c.Other(leader)}[round%3]
			if down != nil {
				down.Kill9()
			}
			change.apply(c.Other(cmp.Or(down, leader)))
			if down != nil {
				down.Start()
				down.WaitReady(testkit.Timeout)
			}
			for _, p := range pollers {
				p.awaitCurrent(t, fmt.Sprintf("%s in round %d", change.name, round))
			}
		}
	}
	for _, p := range pollers {
		if n := int(p.answers.Load()); n > 50*rounds*len(changes) {
			t.Errorf("%s: %d answers for %d changes: the queries do not block", p.target, n, rounds*len(changes))
		}
	}
}

// 5,000 blocking queries for keys and services take little memory and CPU time while nothing
// changes.
func BenchmarkIdleBlockingQueriesCostLittle(b *testing.B) {
	// The bounds are a little above the measured use; docs/performance.md has the larger figure.
	// A query takes the buffers of net/http and a stack of 8 KiB, or of 16 KiB for a list.
	b.Run("on new connections", func(b *testing.B) { measureIdleQueries(b, false, 32_000) })
	// Most clients first read the index. That fills the buffers, and leaves garbage.
	b.Run("after a response", func(b *testing.B) { measureIdleQueries(b, true, 48_000) })
}

// measureIdleQueries fails if a query takes more than maxBytes. With readFirst, each connection has
// served an ordinary read before.
func measureIdleQueries(t testing.TB, readFirst bool, maxBytes int64) {
	t.Helper()
	const queries, period = 5000, 5 * time.Second
	const request = "GET /v1/%sindex=%d HTTP/1.1\r\nHost: %s\r\n\r\n"
	c := harness.Start(t, harness.Options{})
	n := c.Nodes[0]
	standStill(t, c)
	index := mustPut(t, n, "key", "1")
	before := n.Memory()
	for i := range queries {
		conn, err := net.Dial("tcp", n.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		target := []string{
			"kv/key?", fmt.Sprintf("kv/app/%d/?recurse&", i), fmt.Sprintf("health/service/s%d?passing&", i),
		}[i%3]
		if readFirst {
			_, err = fmt.Fprintf(conn, request, target, 0, n.HTTP)
			require.NoError(t, err)
			skipResponse(t, conn)
		}
		_, err = fmt.Fprintf(conn, request, target, index, n.HTTP)
		require.NoError(t, err)
	}
	testkit.Eventually(t, "all queries to wait", func() error {
		if waiting := n.MustMetric("konsul_http_waiting"); waiting != queries {
			return fmt.Errorf("%v wait", waiting)
		}
		return nil
	})
	harness.Hold(t.Context(), time.Second) // a garbage collection may be in progress
	used := n.CPU()
	harness.Hold(t.Context(), period)
	percent, grown := 100*(n.CPU()-used).Seconds()/period.Seconds(), n.Memory()-before
	t.Logf("%d idle queries: %.1f %% of a core, %d MB", queries, percent, grown/1e6)
	testkit.AtMost(t, "percent of a core", percent, 5)
	testkit.AtMost(t, "additional bytes of memory", grown, queries*maxBytes)
}

// skipResponse reads one whole response from conn.
func skipResponse(t testing.TB, conn net.Conn) {
	t.Helper()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	require.NoError(t, err)
}
