package v1

import (
	"encoding/json"
	"math"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/neogan74/konsul/api"
)

// gauge is a value of GET /v1/agent/metrics.
type gauge struct {
	Name   string
	Value  float64
	Labels map[string]string
}

// agentMetrics is GET /v1/agent/metrics, with the names of /metrics.
func (c *call) agentMetrics() error {
	if c.query.Get("format") == "prometheus" {
		opts := promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}
		return c.Delegate(promhttp.HandlerFor(c.frontend.cfg.Gatherer, opts))
	}
	return c.Delegate(http.HandlerFunc(c.metricsAsJSON))
}

// metricsAsJSON reports all metrics as gauges. Konsul has totals, while Consul's counters and
// samples cover an interval.
func (c *call) metricsAsJSON(w http.ResponseWriter, _ *http.Request) {
	families, err := c.frontend.cfg.Gatherer.Gather()
	if err != nil && len(families) == 0 { // one failed collector must not hide the others
		http.Error(w, "gathering the metrics: "+err.Error(), http.StatusInternalServerError)
		return
	}
	gauges := []gauge{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			add := func(suffix string, v float64) {
				if !math.IsNaN(v) && !math.IsInf(v, 0) { // JSON has no such numbers
					gauges = append(gauges, gauge{family.GetName() + suffix, v, labels})
				}
			}
			// A metric has one type. The getters of the others return 0.
			if h, s := m.GetHistogram(), m.GetSummary(); h != nil || s != nil {
				add("_count", float64(h.GetSampleCount()+s.GetSampleCount()))
				add("_sum", h.GetSampleSum()+s.GetSampleSum())
			} else {
				add("", m.GetGauge().GetValue()+m.GetCounter().GetValue()+m.GetUntyped().GetValue())
			}
		}
	}
	none := []gauge{}
	body, _ := json.Marshal(map[string]any{ // it has only strings and finite numbers
		"Timestamp": time.Now().UTC().Truncate(time.Second).String(),
		"Gauges":    gauges,
		"Points":    none,
		"Counters":  none,
		"Samples":   none,
	})
	w.Header()["Content-Type"] = api.JSON
	_, _ = w.Write(c.indented(body))
}
