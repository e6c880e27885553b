package registry

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/request"
)

// maxDownNames bounds the series of konsul_service_down, because clients choose the names.
const maxDownNames = 20

// The metrics are missing while the node loads a new state. The label is not "service",
// because Prometheus sets that one on Kubernetes.
var (
	downCount = prometheus.NewDesc("konsul_services_down", "Services without a healthy instance.", nil, nil)
	downName  = prometheus.NewDesc("konsul_service_down",
		"1 for each of the first services without a healthy instance.", []string{"name"}, nil)
)

// Collector returns the metric with the number of services that are down.
func (r *Registry) Collector() prometheus.Collector {
	return collector{downCount, func(out chan<- prometheus.Metric) {
		if v := r.latest(fixedIdentity{request.Everyone}); v != nil {
			out <- prometheus.MustNewConstMetric(downCount, prometheus.GaugeValue, float64(len(v.down())))
		}
	}}
}

// CollectorFor returns the metric with the names of the services that are down and that c may read.
// It is valid during the request of c.
func (r *Registry) CollectorFor(c *request.Caller) prometheus.Collector {
	reader := fixedIdentity{c.Identity()} // collectors run in other goroutines
	return collector{downName, func(out chan<- prometheus.Metric) {
		v := r.latest(reader)
		if v == nil || !reader.Identity().AllowsAny(acl.Services, nil, acl.Read) {
			return
		}
		names := v.down()
		slices.Sort(names)
		for _, name := range names[:min(len(names), maxDownNames)] {
			out <- prometheus.MustNewConstMetric(downName, prometheus.GaugeValue, 1, name)
		}
	}}
}

// down returns the names of the services that are down, in lower case and in no order.
func (v *View) down() (names []string) {
	for name, h := range v.Impaired("") {
		if h.Down() {
			names = append(names, name)
		}
	}
	return names
}

// collector is like prometheus.CollectorFunc, but its registration does not call collect.
type collector struct {
	desc    *prometheus.Desc
	collect func(chan<- prometheus.Metric)
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) { c.collect(out) }
