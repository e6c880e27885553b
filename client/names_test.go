package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// zone is the name konsul.test, and the nodes at its IP addresses.
type zone struct {
	t       *testing.T
	nodes   map[string]*double
	records atomic.Value // IP addresses with spaces between them, or "fail" or "hang"
	lookups atomic.Int32
}

const threeIPs = "10.0.0.1 10.0.0.2 10.0.0.3"

func newZone(t *testing.T, records string, respond func(ip string) respondFunc) *zone {
	t.Helper()
	z := &zone{t: t, nodes: map[string]*double{}}
	z.records.Store(records)
	for ip := range strings.FieldsSeq(records) {
		z.nodes[ip] = newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
			assert.Equal(t, "konsul.test:8500", r.Host)
			respond(ip)(w, r, n)
		})
	}
	return z
}

func (z *zone) lookup(ctx context.Context, _ string) ([]string, error) {
	z.lookups.Add(1)
	records := z.records.Load().(string)
	if records == "hang" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if records == "fail" {
		return nil, errors.New("the resolver fails")
	}
	return strings.Fields(records), nil
}

func (z *zone) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(addr)
	if z.nodes[ip] == nil {
		return nil, syscall.ECONNREFUSED
	}
	return bubble.Network{}.DialContext(ctx, network, z.nodes[ip].Listener.Addr().String())
}

func (z *zone) httpClient() *http.Client {
	proxy := func(r *http.Request) (proxy *url.URL, _ error) { // NO_PROXY has only the name
		if r.URL.Hostname() != "konsul.test" {
			proxy = &url.URL{Scheme: "http", Host: "proxy.test"}
		}
		return proxy, nil
	}
	return &http.Client{Transport: &http.Transport{DialContext: z.dial, Proxy: proxy}}
}

func (z *zone) client() *client.Client {
	z.t.Helper()
	c, err := client.New(client.Config{
		Addresses:  []string{"konsul.test"},
		LookupHost: z.lookup,
		HTTPClient: z.httpClient(),
	})
	require.NoError(z.t, err)
	z.t.Cleanup(c.CloseIdleConnections)
	return c
}

func identifies(ip string) respondFunc { return says(200, fmt.Sprintf(`{"node_id":%q}`, ip)) }

// nodeOf returns the IP address of the node that c uses.
func nodeOf(t *testing.T, c *client.Client) string {
	t.Helper()
	status, err := c.Cluster().Status(t.Context())
	require.NoError(t, err)
	return status.NodeID
}

// firstFails makes the node that gets the first request a bad one.
func firstFails(bad, good respondFunc) func(string) respondFunc {
	var first atomic.Value
	return func(ip string) respondFunc {
		first.CompareAndSwap(nil, ip)
		if first.Load() == ip {
			return bad
		}
		return good
	}
}

func TestCallsFailOverWithinAName(t *testing.T) {
	for name, call := range map[string]func(context.Context, *client.Client) error{
		"a read":      func(ctx context.Context, c *client.Client) error { return c.Admin().Live(ctx) },
		"a heartbeat": func(ctx context.Context, c *client.Client) error { return c.Heartbeat(ctx, "web", "") },
		"a watch": func(ctx context.Context, c *client.Client) error {
			_, err := collect(ctx, c, client.WatchOptions{Key: "k"}, 1)
			return err
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			good := says(200, `{}`)
			if name == "a watch" {
				good = stream("4", put(6, "k", "2"))
			}
			c := newZone(t, threeIPs, firstFails(hangs, good)).client()
			for _, limit := range []time.Duration{5 * time.Second, 0} {
				begin := time.Now()
				require.NoError(t, call(t.Context(), c))
				assert.LessOrEqual(t, time.Since(begin), limit)
			}
		})
	}
}

func TestCallsOfAHostAgentFailOverWithinAName(t *testing.T) {
	for name, call := range map[string]func(context.Context, *apicall.Caller) error{
		"a DNS query": func(ctx context.Context, c *apicall.Caller) error {
			query := &apicall.Request{Method: "POST", Path: "/dns-query", Body: []byte("query"), Read: true}
			_, err := c.DoBriefly(ctx, query, time.Second, 512)
			return err
		},
		"a forwarded read": func(ctx context.Context, c *apicall.Caller) error {
			resp, err := c.Forward(ctx, apicall.Forwarded{
				Method: "GET",
				URL:    &url.URL{Path: "/{", RawPath: "/{"},
				Header: http.Header{},
				Read:   true,
			})
			if err != nil {
				return err
			}
			return resp.Body.Close()
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			z := newZone(t, threeIPs, firstFails(hangs, says(200, `{}`)))
			c, err := apicall.NewLimited(apicall.Config{
				Addresses:  []string{"konsul.test"},
				LookupHost: z.lookup,
				HTTPClient: z.httpClient(),
			}, apicall.Limits{})
			require.NoError(t, err)
			defer c.CloseIdleConnections()
			for _, limit := range []time.Duration{5 * time.Second, 0} {
				begin := time.Now()
				require.NoError(t, call(t.Context(), c))
				assert.LessOrEqual(t, time.Since(begin), limit)
			}
		})
	}
}

func TestLaterCallsAvoidAnAddressThatRefusesEverything(t *testing.T) {
	for name, refuses := range map[string]respondFunc{
		"another program has the address": says(404, "no such page"),
		"a node does not allow the name":  says(403, `{"code":"host_not_allowed"}`),
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := newZone(t, threeIPs, firstFails(refuses, says(200, `{}`))).client()
			require.Error(t, c.Heartbeat(t.Context(), "web", ""))
			require.NoError(t, c.Heartbeat(t.Context(), "web", ""))
		})
	}
}

func TestAnUnknownOutcomeIsNotRepeatedWithinAName(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newZone(t, threeIPs, firstFails(hangUp, says(200, `{}`))).client()
		_, err := c.Put(t.Context(), "k", nil)
		require.ErrorIs(t, err, client.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "konsul.test:8500 (10.0.0.")
		_, err = c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
	})
}

func TestClientsSpreadOverANameAndStay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := newZone(t, threeIPs, identifies)
		used := map[string]bool{}
		for range 60 {
			z.records.Store(threeIPs)
			c := z.client()
			node := nodeOf(t, c)
			used[node] = true
			z.records.Store("10.0.0.3 10.0.0.4 10.0.0.1 10.0.0.2")
			time.Sleep(2 * time.Minute)
			assert.Equal(t, node, nodeOf(t, c))
		}
		assert.Len(t, used, 3)
	})
}

func TestTheAddressesOfANameChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := newZone(t, threeIPs+" fd00::1", identifies)
		z.records.Store("fail")
		c := z.client()
		require.True(t, client.IsUnreachable(c.Admin().Live(t.Context())))
		assert.LessOrEqual(t, z.lookups.Load(), int32(16), "one lookup a second")
		z.records.Store("10.0.0.1")
		assert.Equal(t, "10.0.0.1", nodeOf(t, c), "after the resolver has returned")

		z.records.Store("10.0.0.2")
		z.nodes["10.0.0.1"].Close()
		assert.Equal(t, "10.0.0.2", nodeOf(t, c), "after a failure")

		z.records.Store("10.0.0.3")
		z.lookups.Store(0)
		for range 40 {
			nodeOf(t, c)
			time.Sleep(time.Second)
		}
		assert.Equal(t, "10.0.0.3", nodeOf(t, c), "without a failure")
		assert.EqualValues(t, 1, z.lookups.Load())

		z.records.Store("fd00::1")
		time.Sleep(time.Hour)
		assert.Equal(t, "fd00::1", nodeOf(t, c), "after a pause")
	})
}

func TestANameKeepsItsAddressesWithoutAResolver(t *testing.T) {
	for _, records := range []string{"fail", "hang", ""} {
		bubble.Run(t, records, func(t *testing.T) {
			z := newZone(t, threeIPs, identifies)
			c := z.client()
			node := nodeOf(t, c)
			z.records.Store(records)
			for range 2 {
				z.nodes[node].Close()
				time.Sleep(40 * time.Second)
				begin := time.Now()
				node = nodeOf(t, c)
				assert.Zero(t, time.Since(begin))
			}
			time.Sleep(time.Hour)
			begin := time.Now()
			assert.Equal(t, node, nodeOf(t, c))
			assert.LessOrEqual(t, time.Since(begin), time.Second)
		})
	}
}

func TestTheNodesOfAName(t *testing.T) {
	var many []string
	for i := range 200 {
		many = append(many, fmt.Sprint("10.0.0.", i))
	}
	for name, tc := range map[string]struct {
		address, records string
		proxy            *url.URL
		nodes            int
	}{
		"duplicates":              {"k", "10.0.0.1 10.0.0.2 ::ffff:10.0.0.1 junk", nil, 2},
		"one node, two families":  {"k", "10.0.0.1 fd00::1", nil, 1},
		"two nodes, two families": {"k", "10.0.0.1 10.0.0.2 fd00::1 fd00::2", nil, 4},
		"too many":                {"k", strings.Join(many, " "), nil, 16},
		"localhost":               {"localhost", threeIPs, nil, 1},
		"an IP address":           {"::1", threeIPs, nil, 1},
		"a proxy":                 {"k", threeIPs, &url.URL{Host: "proxy"}, 1},
	} {
		z := new(zone)
		z.records.Store(tc.records)
		c := newClient(t, client.Config{Addresses: []string{tc.address}, LookupHost: z.lookup,
			HTTPClient: &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(tc.proxy)}}})
		assert.Len(t, c.Cluster().Nodes(t.Context()), tc.nodes, name)
	}
	_, err := client.New(client.Config{LookupHost: new(zone).lookup, HTTPClient: new(http.Client)})
	require.ErrorContains(t, err, "needs an *http.Transport")
}
