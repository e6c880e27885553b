package dns_test

import (
	"context"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	wire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

func handlerConfig(recursors ...string) dns.Config {
	return dns.Config{
		Domain:     "consul",
		Datacenter: "dc1",
		Recursors:  recursors,
		Logger:     hclog.NewNullLogger(),
		Registerer: prometheus.NewRegistry(),
	}
}

// newHandler returns a handler with the usual registry. Its queries end with the test.
func newHandler(t *testing.T, recursors ...string) (*resolver, wire.Handler) {
	t.Helper()
	r := &resolver{t: t, node: apitest.NewLocal(t)}
	r.view()
	discovery := service.New(service.Config{}, r.node, &apitest.Cluster{}).Registry.Discovery()
	return r, dns.NewHandler(t.Context(), handlerConfig(recursors...), discovery)
}

// addresses asks for a name, always from one address. A dropped query has no records.
func addresses(h wire.Handler, name string) []string {
	w := &sentFrom{ip: "127.0.0.1", resp: new(wire.Msg)}
	h.ServeDNS(w, new(wire.Msg).SetQuestion(name, wire.TypeA))
	return texts(w.resp.Answer)
}

// flood starts n queries for a name, in which N stands for a number.
func flood(t *testing.T, h wire.Handler, n int, name string) {
	t.Helper()
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for i := range n {
		wg.Go(func() { addresses(h, strings.ReplaceAll(name, "N", fmt.Sprint(i))) })
	}
}

// answering starts a recursor. It does not respond if answer returns nil.
func answering(t *testing.T, protocol string, answer func(name string) []wire.RR) string {
	t.Helper()
	started := make(chan struct{})
	s := &wire.Server{Addr: "127.0.0.1:0", Net: protocol, NotifyStartedFunc: func() { close(started) }}
	s.Handler = wire.HandlerFunc(func(w wire.ResponseWriter, req *wire.Msg) {
		m := new(wire.Msg).SetReply(req)
		m.Compress = true
		m.Answer = answer(req.Question[0].Name)
		if m.Answer != nil {
			_ = w.WriteMsg(m)
		}
	})
	go func() { _ = s.ListenAndServe() }()
	<-started
	t.Cleanup(func() { _ = s.Shutdown() })
	if protocol == "tcp" {
		return s.Listener.Addr().String()
	}
	return s.PacketConn.LocalAddr().String()
}

func addressRecord(name string) []wire.RR {
	return []wire.RR{
		&wire.A{Hdr: wire.RR_Header{Name: name, Rrtype: wire.TypeA, Class: wire.ClassINET}, A: net.IPv4(192, 0, 2, 1)},
	}
}

func TestHangingNamesLeaveRecursorsForOthers(t *testing.T) {
	for _, hostile := range []string{"N.hangs.org.", "bad.service.consul."} {
		t.Run(hostile, func(t *testing.T) {
			hanging := make(chan struct{}, 256)
			r, h := newHandler(t, answering(t, "udp", func(name string) []wire.RR {
				if strings.HasSuffix(name, "hangs.org.") {
					hanging <- struct{}{}
					return nil
				}
				return addressRecord(name)
			}))
			r.addService(&record.Service{Name: "bad", Id: "1", Node: "1", Address: "hangs.org"})
			for range 128 * 4 / 5 {
				flood(t, h, 1, hostile)
				<-hanging
			}
			assert.Len(t, addresses(h, "db.service.consul."), 2)
			addresses(h, hostile)
			assert.Empty(t, hanging, "the tenant has exceeded its share")
			assert.Len(t, addresses(h, "example.com."), 1)
		})
	}
}

func TestCostlyQueriesDoNotDelayOthers(t *testing.T) {
	r, h := newHandler(t)
	var tags []string
	for i := range 30 {
		tags = append(tags, fmt.Sprintf("%02000d", i))
	}
	r.addService(&record.Service{Name: "huge", Id: "1", Node: "1", Tags: append(tags, "last")})
	require.Len(t, addresses(h, "last.huge.service.consul."), 1)

	queries, workers := dns.PoolsOf(h)
	require.NoError(t, workers.Wait(testkit.Context(t), &fair.Reservation{Size: math.MaxInt}))
	testkit.Eventually(t, "queries that wait for a worker", func() error {
		free := 1024*4/5 - int(queries.Used())
		if free == 0 {
			return nil
		}
		flood(t, h, free, "N.huge.service.consul.")
		return fmt.Errorf("%d slots are free", free)
	})
	assert.Len(t, addresses(h, "blue.web.service.consul."), 1)
}

// slowServers is the authority for a zone. Names with "slow" in them take a second.
func slowServers(zone string) dns.Exchange {
	return func(ctx context.Context, packed []byte, _ int) ([]byte, error) {
		req := new(wire.Msg)
		if err := req.Unpack(packed); err != nil {
			return nil, err
		}
		name := req.Question[0].Name
		if strings.Contains(name, "slow") {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		resp := new(wire.Msg).SetReply(req)
		resp.Authoritative = wire.IsSubDomain(zone, name)
		resp.Answer = addressRecord(name)
		return resp.Pack()
	}
}

func TestAForwarderServesOtherServicesDuringAFlood(t *testing.T) {
	for hostile, zone := range map[string]string{
		"web.service.slow.N.":            "consul.",
		"N.slow.service.consul.":         "consul.",
		"_slow._N.dc1.dc.consul.":        "consul.",
		"N.slow.service.sd.example.com.": "sd.example.com.",
	} {
		bubble.Serial(t, func(t *testing.T) {
			cfg := handlerConfig()
			cfg.Domain = zone
			h := dns.NewForwarder(t.Context(), cfg, slowServers(zone))
			flood(t, h, 1100, hostile)
			synctest.Wait()
			begin := time.Now()
			assert.Len(t, addresses(h, "web.service."+zone), 1, hostile)
			assert.Zero(t, time.Since(begin), hostile)
		})
	}
}

func TestAForwarderDelaysABurstForOneService(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		h := dns.NewForwarder(t.Context(), handlerConfig(), slowServers("consul."))
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() { assert.Len(t, addresses(h, "slow.service.consul."), 1) })
		}
		synctest.Wait()
		addresses(h, "web.service.consul.")
		wg.Wait()
	})
}

func TestARecursorCannotAnswerForTheDomain(t *testing.T) {
	_, h := newHandler(t, answering(t, "udp", func(string) []wire.RR { return addressRecord("odd.service.consul.") }))
	const genuine = "odd.service.consul. 0 IN A 10.0.0.3"
	assert.Equal(t, []string{genuine}, addresses(h, "example.com."))
	assert.Equal(t, []string{"db.service.consul. 0 IN CNAME db.example.com.", genuine},
		addresses(h, "db.service.consul."))
}

func TestTheRecursorOfAForwarderCannotAnswerForTheDomain(t *testing.T) {
	_, server := newHandler(t)
	cfg := handlerConfig(answering(t, "udp", func(string) []wire.RR { return addressRecord("odd.service.consul.") }))
	h := dns.NewForwarder(t.Context(), cfg, func(_ context.Context, packed []byte, _ int) ([]byte, error) {
		req := new(wire.Msg)
		require.NoError(t, req.Unpack(packed))
		w := &sentFrom{ip: "127.0.0.1"}
		server.ServeDNS(w, req)
		return w.resp.Pack()
	})
	const genuine = "odd.service.consul. 0 IN A 10.0.0.3"
	assert.Equal(t, []string{genuine}, addresses(h, "example.com."))
	assert.Equal(t, []string{"db.service.consul. 0 IN CNAME db.example.com.", genuine},
		addresses(h, "db.service.consul."))
}

func TestTheExpandedResponseOfARecursorIsBounded(t *testing.T) {
	many := answering(t, "tcp", func(name string) []wire.RR { return slices.Repeat(addressRecord(name), 2000) })
	r := start(t, dns.Config{Recursors: []string{many}})
	assert.Len(t, r.send("tcp", "example.com.", "A", 0).Answer, 2000)
	assert.Equal(t, wire.RcodeServerFailure, r.send("tcp", strings.Repeat("long-label.", 22), "A", 0).Rcode)
}

func TestOneLongAddressDoesNotSpoilTheResponse(t *testing.T) {
	r := start(t, dns.Config{})
	r.addService(&record.Service{Name: "web", Id: "1", Node: "1", Address: "10.0.0.1"})
	r.addService(&record.Service{Name: "web", Id: "2", Node: "1", Address: strings.Repeat("a.", 126) + "aa"})
	assert.Len(t, r.send("udp", "web.service.consul.", "SRV", 1232).Answer, 1)
}
