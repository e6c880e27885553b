package dns_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api/dns"
)

// BenchmarkBesideChanges asks while one of 10,000 instances changes every millisecond.
func BenchmarkBesideChanges(b *testing.B) {
	r := start(b, dns.Config{})
	r.view()
	change := func(i int) {
		r.addService(&record.Service{
			Name: fmt.Sprint("s", i%1000),
			Id:   fmt.Sprint(i % 10000),
			Node: "1",
			Port: uint32(i % 65536),
		})
	}
	for i := range 10000 {
		change(i)
	}
	ended := make(chan struct{})
	defer func() { <-ended }()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	go func() {
		defer close(ended)
		for i := 10000; ctx.Err() == nil; i++ {
			change(i)
			time.Sleep(time.Millisecond)
		}
	}()
	b.ResetTimer()
	r.benchmark(b, wire.TypeA)
}

// BenchmarkQueries sends queries over UDP on the loopback interface, the client included.
func BenchmarkQueries(b *testing.B) {
	r := start(b, dns.Config{})
	r.view()
	for _, qtype := range []uint16{wire.TypeA, wire.TypeSRV} {
		b.Run(wire.TypeToString[qtype], func(b *testing.B) {
			r.benchmark(b, qtype)
		})
	}
}

func (r *resolver) benchmark(b *testing.B, qtype uint16) {
	b.Helper()
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		conn, err := wire.Dial("udp", r.addr)
		if err != nil {
			b.Error(err)
			return
		}
		defer conn.Close()
		for pb.Next() {
			if err := conn.WriteMsg(new(wire.Msg).SetQuestion("web.service.consul.", qtype)); err != nil {
				b.Error(err)
				return
			}
			if resp, err := conn.ReadMsg(); err != nil || len(resp.Answer) == 0 {
				b.Errorf("%v, %v", resp, err)
				return
			}
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "queries/s")
}
