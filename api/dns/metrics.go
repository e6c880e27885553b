package dns

import (
	"strings"
	"time"

	wire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	seconds *prometheus.HistogramVec
	dropped prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	auto := promauto.With(reg)
	return &metrics{
		seconds: auto.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "konsul_dns_query_duration_seconds",
			Help:    "Time to answer a DNS query, by the type of the question and the result.",
			Buckets: prometheus.ExponentialBuckets(10e-6, 4, 10), // 10 us to 2.6 s
		}, []string{"type", "result"}),
		dropped: auto.NewCounter(prometheus.CounterOpts{
			Name: "konsul_dns_dropped_total",
			Help: "DNS queries that were not answered because too many were in progress.",
		}),
	}
}

func (m *metrics) observe(resp *wire.Msg, d time.Duration) {
	m.seconds.WithLabelValues(typeLabel(resp), resultLabel(resp)).Observe(d.Seconds())
}

// typeLabel has few values, whatever clients ask for.
func typeLabel(resp *wire.Msg) string {
	if len(resp.Question) == 1 {
		switch t := resp.Question[0].Qtype; t {
		case wire.TypeA, wire.TypeAAAA, wire.TypeSRV, wire.TypeTXT, wire.TypeANY, wire.TypeSOA,
			wire.TypeNS, wire.TypePTR:
			return wire.TypeToString[t]
		}
	}
	return "other"
}

func resultLabel(resp *wire.Msg) string {
	switch {
	case resp.Rcode != wire.RcodeSuccess:
		return strings.ToLower(wire.RcodeToString[resp.Rcode])
	case resp.Truncated:
		return "truncated"
	case len(resp.Answer) == 0:
		return "nodata"
	}
	return "noerror"
}
