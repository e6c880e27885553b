package main

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

// The reference lists exactly the metrics of nodes and host agents, with their types and labels.
func TestEveryMetricIsDocumented(t *testing.T) {
	t.Parallel()
	dnsAddr := testkit.Addr(t)
	first := start(t, nil, "--data-dir="+t.TempDir(), "--dns-addr="+dnsAddr,
		"--persistence-backup-dir="+t.TempDir(), "--backup-schedule=24h",
		"--audit-file="+t.TempDir()+"/audit.log")
	cert := certstest.New(t).Node("localhost")
	agent, _ := startHostAgent(t, "--servers", first.url, "--node-name=a", "--dns-addr=",
		"--http-addr=127.0.0.1:0", "--https-addr=127.0.0.1:0",
		"--tls-cert-file", cert.Cert, "--tls-key-file", cert.Key)

	// A metric with labels appears only after its first event.
	for _, line := range []string{
		"service register up --address=127.0.0.1 --port=1",
		"service register down --address=::1 --port=1 --check-interval=1s --check-tcp=" + testkit.Addr(t),
		"kv put expires soon --ttl=1s",
	} {
		code, _, stderr := command(t, nil, strings.Fields(line+" --http-addr="+first.url)...)
		require.Zero(t, code, stderr)
	}
	lookUp(t, dnsAddr, "up.service.consul.")
	second := start(t, nil, "--data-dir="+t.TempDir(), "--join="+first.url, "--audit-file="+t.TempDir()+"/audit.log")

	documented := documentedMetrics(t)
	exported := map[string]metricShape{}
	deadline := time.Now().Add(testkit.Timeout)
	for range time.Tick(50 * time.Millisecond) {
		for _, n := range []*testNode{first, second, agent} {
			maps.Copy(exported, exportedMetrics(n.body("/v1/agent/metrics?format=prometheus")))
		}
		maps.Copy(exported, exportedMetrics(first.body("/metrics")))
		if maps.Equal(documented, exported) || time.Now().After(deadline) {
			break
		}
	}
	assert.Equal(t, documented, exported, "docs/metrics.md differs from the program")
}

// exportedMetrics returns Konsul's own metrics in a scrape by name.
func exportedMetrics(scrape string) map[string]metricShape {
	typeAndSample := regexp.MustCompile(`(?m)^# TYPE (konsul_\w+) (\w+)\n(.*)`)
	label := regexp.MustCompile(`[{,](\w+)="`)
	metrics := map[string]metricShape{}
	for _, m := range typeAndSample.FindAllStringSubmatch(scrape, -1) {
		var labels []string
		for _, name := range label.FindAllStringSubmatch(m[3], -1) {
			if name[1] != "le" { // every histogram has it
				labels = append(labels, name[1])
			}
		}
		metrics[m[1]] = metricShape{kind: m[2], labels: strings.Join(labels, ", ")}
	}
	return metrics
}
