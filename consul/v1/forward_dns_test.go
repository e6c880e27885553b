package v1_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	wire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// resolve asks for the addresses of a name over HTTP.
func resolve(t *testing.T, c *hostapi.Client, name string) *wire.Msg {
	t.Helper()
	query, err := new(wire.Msg).SetQuestion(name, wire.TypeA).Pack()
	require.NoError(t, err)
	answer, err := c.ExchangeDNS(t.Context(), query, 0)
	require.NoError(t, err)
	resp := new(wire.Msg)
	require.NoError(t, resp.Unpack(answer))
	return resp
}

func addInstances(t *testing.T, l *apitest.Local, name string, n int) {
	t.Helper()
	l.Apply0(&record.Node{Id: "n", Name: "n", Address: "10.0.0.1"}, command.Type_TYPE_NODE_SET)
	for i := range n {
		s := &record.Service{
			Node:    "n",
			Name:    name,
			Id:      fmt.Sprint(name, i),
			Address: fmt.Sprint("10.0.1.", i),
			Port:    80,
		}
		require.Equal(t, command.Result_OK, l.Apply0(s, command.Type_TYPE_SERVICE_SET).Code)
	}
}

func TestDNSPermissions(t *testing.T) {
	t.Parallel()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	started := make(chan struct{})
	recursor := &wire.Server{PacketConn: packets, NotifyStartedFunc: func() { close(started) }}
	recursor.Handler = wire.HandlerFunc(func(w wire.ResponseWriter, req *wire.Msg) {
		_ = w.WriteMsg(new(wire.Msg).SetReply(req))
	})
	go func() { _ = recursor.ActivateAndServe() }()
	<-started
	defer func() { _ = recursor.Shutdown() }()

	l := apitest.NewLocal(t)
	s := startUpstream(t, service.Config{ACL: true}, l, nil, packets.LocalAddr().String())
	addInstances(t, l, "web", 1)
	addInstances(t, l, "db", 1)
	l.SetPolicy(t, "dns", `{"services":{"web":"read"}}`)
	host, _ := l.Token(t, `{"hosts":{"a":"write"}}`, 0)
	reader, _ := l.Token(t, `{"services":{"db":"read"}}`, 0)
	outside, err := new(wire.Msg).SetQuestion("example.com.", wire.TypeA).Pack()
	require.NoError(t, err)
	for token, want := range map[string][3]int{
		host:   {1, 0, wire.RcodeSuccess},
		reader: {0, 1, wire.RcodeRefused},
		"":     {0, 0, wire.RcodeRefused},
	} {
		c := newHostClient(t, token, s)
		answer, err := c.ExchangeDNS(t.Context(), outside, 512)
		require.NoError(t, err)
		resp := new(wire.Msg)
		require.NoError(t, resp.Unpack(answer))
		assert.Equal(t, want, [3]int{
			len(resolve(t, c, "web.service.consul.").Answer),
			len(resolve(t, c, "db.service.consul.").Answer), resp.Rcode,
		})
	}
	_, err = newHostClient(t, "unknown", s).ExchangeDNS(t.Context(), outside, 0)
	assert.ErrorIs(t, err, apicall.ErrUnauthenticated)
}

func TestDNSWithAHangingServerAndWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := clustertest.Started(t, clustertest.Options{Nodes: 2}).Nodes
		cfg := service.Config{ACL: true}
		first := startUpstream(t, cfg, service.NodeOf(nodes[1].Store), nodes[1].Manager)
		second := startUpstream(t, cfg, service.NodeOf(nodes[0].Store), nodes[0].Manager)
		operator, err := client.New(client.Config{Addresses: []string{second.URL}, HTTPClient: second.Client()})
		require.NoError(t, err)
		token, err := operator.ACL().Bootstrap(t.Context())
		require.NoError(t, err)
		first.hangs.Store(true)
		nodes[1].Stop()
		time.Sleep(time.Minute)

		c, begin := newHostClient(t, token.Secret, first, second), time.Now()
		for range 3 {
			assert.True(t, resolve(t, c, "consul.").Authoritative)
		}
		assert.Equal(t, time.Second, time.Since(begin))
	})
}

func TestDNSForwarder(t *testing.T) {
	t.Parallel()
	l, s, _ := startUpstreams(t, service.Config{})
	addInstances(t, l, "web", 100)
	cfg := dns.Config{
		Addrs:      []string{"127.0.0.1:0"},
		MaxUDPSize: 1232,
		Logger:     hclog.NewNullLogger(),
		Registerer: prometheus.NewRegistry(),
	}
	forwarder, err := dns.StartForwarder(cfg, newHostClient(t, "", s).ExchangeDNS, func() string { return "consul" })
	require.NoError(t, err)
	defer func() { assert.NoError(t, forwarder.Close(testkit.Context(t))) }()
	ask := func(protocol string, size uint16) *wire.Msg {
		m := new(wire.Msg).SetQuestion("web.service.consul.", wire.TypeA)
		if size > 0 {
			m.SetEdns0(size, false)
		}
		resp, _, err := (&wire.Client{Net: protocol, Timeout: testkit.Timeout}).Exchange(m, forwarder.Addr())
		require.NoError(t, err)
		return resp
	}
	assert.Len(t, ask("tcp", 0).Answer, 100)
	for size, records := range map[uint16]int{0: 29, 4096: 74} {
		resp := ask("udp", size)
		assert.True(t, resp.Truncated)
		assert.Len(t, resp.Answer, records)
	}
	s.Close()
	assert.Equal(t, wire.RcodeServerFailure, ask("udp", 0).Rcode)
}

// Otherwise one program could send the requests of all others from server to server.
func TestAQueryThatNoServerAnswersKeepsTheCurrentServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, first, second := startUpstreams(t, service.Config{})
		c := newHostClient(t, "", first, second, second, second)
		first.hangs.Store(true)
		second.hangs.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		_, err := c.ExchangeDNS(ctx, []byte("query"), 0)
		require.Error(t, err)

		first.hangs.Store(false)
		begin := time.Now()
		resolve(t, c, "consul.")
		assert.Zero(t, time.Since(begin))
	})
}
