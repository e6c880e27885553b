// Package expiry reports when the certificates of a node or a host agent expire. Open connections
// outlive their certificates, so otherwise the first sign would be an outage after a restart.
package expiry

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/repository"
)

const (
	// warnBefore is also the threshold of the alert KonsulCertificateExpires.
	warnBefore = 14 * 24 * time.Hour
	checkEvery = 10 * time.Second
	// repeatEvery is how often the log repeats a warning.
	repeatEvery = 24 * time.Hour
)

// Source is a place from which a process has read certificates.
type Source struct {
	// Use is the label of the metric. It is unique in a process.
	Use string
	// Name tells the operator where the certificates are, such as "tls.cert_file".
	Name string
	// First is the certificate that expires first; nil if there is none.
	First *x509.Certificate
	// Err says why the source cannot be read again; it may be nil.
	Err error
}

// Monitor returns the current sources of a process. It must be safe for concurrent use.
type Monitor func() []Source

// Warnings describes the certificates that expire within 14 days or have expired, and the sources
// that cannot be read.
func (m Monitor) Warnings() (all []string) {
	for _, s := range m() {
		if s.Err != nil {
			all = append(all, fmt.Sprintf("reading the certificates in %s failed: %v", s.Name, s.Err))
		}
		if s.First == nil || time.Until(s.First.NotAfter) >= warnBefore {
			continue
		}
		verb := "expires"
		if time.Now().After(s.First.NotAfter) {
			verb = "expired"
		}
		text := fmt.Sprintf("the certificate %.100q in %s %s at %s: "+
			"replace it ("+repository.URL+"docs/monitoring.md#konsulcertificateexpires)",
			s.First.Subject, s.Name, verb, s.First.NotAfter.UTC().Format(time.RFC3339))
		all = append(all, text)
	}
	return all
}

// Log logs each warning when it appears and then once a day, until ctx ends.
func (m Monitor) Log(ctx context.Context, log hclog.Logger) {
	var logged []string
	begin := time.Now()
	for ctx.Err() == nil {
		if time.Since(begin) >= repeatEvery {
			logged = nil
			begin = time.Now()
		}
		current := m.Warnings()
		for _, warning := range current {
			if !slices.Contains(logged, warning) {
				log.Warn(warning)
			}
		}
		logged = current
		_ = sleep.For(ctx, checkEvery)
	}
}

var metric = prometheus.NewDesc("konsul_tls_certificate_expiry_timestamp_seconds",
	"When the first of the certificates with this use expires.", []string{"use"}, nil)

// Describe implements prometheus.Collector.
func (m Monitor) Describe(ch chan<- *prometheus.Desc) { ch <- metric }

// Collect implements prometheus.Collector.
func (m Monitor) Collect(ch chan<- prometheus.Metric) {
	for _, s := range m() {
		if s.First != nil {
			expires := s.First.NotAfter.Unix() //nolint:forbidigo // a date
			ch <- prometheus.MustNewConstMetric(metric, prometheus.GaugeValue, float64(expires), s.Use)
		}
	}
}
